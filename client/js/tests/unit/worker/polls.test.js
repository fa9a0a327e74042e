import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Transport } from '../../../src/client/transport.js';
import { PollLink } from '../../../src/worker/poll-link.js';
import { fakeNode, json, text } from '../../support/servers.js';
import { eventually } from '../../support/waiting.js';

const ATTEMPT = { taskId: 'task_1', token: 5 };
const COMPLETE = { type: 'complete', ...ATTEMPT, output: 1, inTime: true };

/** A link whose second poll is still open. Further requests get `answers`. */
async function start(t, ...answers) {
  const [received, polls, life] = [[], [], new AbortController()];
  const hold = (response) => polls.push(response);
  const node = await fakeNode(t, json({}), json({}), hold, ...answers, hold);
  const transport = new Transport({ url: node.url });
  const options = { id: 'w', registration: {}, signal: life.signal };
  const link = new PollLink(transport, { ...options, receive: ({ type }) => received.push(type) });
  link.run().catch(() => {});
  t.after(() => life.abort());
  await eventually(() => polls.length > 0);
  const send = async (message) => {
    link.send(JSON.stringify(message));
    await eventually(() => link.backlog === 0);
  };
  return { node, transport, received, polls, send };
}

describe('a session over polls', () => {
  it('sends the ending of an attempt in the query, not in the body', async (t) => {
    const { node, transport, send } = await start(t, json({}), json({}));
    const call = t.mock.method(transport, 'call');
    await send(COMPLETE);
    await send({ type: 'fail', ...ATTEMPT, error: {}, wait: 'time', unfit: 'halfway', inTime: false });
    assert.deepEqual(
      node.requests.slice(3).map(({ url }) => url.replace('/api/v1/tasks/task_1/', '')),
      ['complete?inTime=true', 'fail?wait=time&unfit=halfway&inTime=false'],
    );
    assert.deepEqual(
      call.mock.calls.map((each) => each.arguments[2].body),
      [
        { token: 5, output: 1 },
        { token: 5, error: {} },
      ],
    );
  });

  it('keeps a result that only a proxy has answered', async (t) => {
    const { received, send } = await start(
      t,
      ...[404, 403, 500, 200].map((status) => text(status, 'text/html', 'no')),
    );
    for (let count = 0; count < 4; count++) await send(COMPLETE);
    assert.deepEqual(received, ['welcome', 'retry', 'retry', 'retry', 'retry']);
  });

  it('ignores a repeated delivery that arrives after the answer to its result', async (t) => {
    const { received, polls, send } = await start(t, json({}));
    await send(COMPLETE);
    json({ tasks: [ATTEMPT] })(polls[0]);
    await eventually(() => polls.length > 1);
    assert.deepEqual(received, ['welcome', 'accepted']);
  });
});
