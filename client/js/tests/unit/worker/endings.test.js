import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { TaskError } from '../../../src/errors.js';
import { Attempt } from '../../../src/worker/attempt.js';
import { Outlet } from '../../../src/worker/outlet.js';
import { ask } from '../../../src/worker/questions.js';

/** Runs a handler without a session. Returns the line that a session gets after `pause`. */
async function execute(handler, { timeout = 600_000, pause = 0, client } = {}) {
  const outlet = new Outlet(() => {});
  const order = { taskId: 'task', token: 1, deadline: Date.now() + timeout };
  const attempt = new Attempt(outlet, order, 60_000);
  await attempt.run((_task, context) => handler(context, attempt), order, client);
  await sleep(pause);
  const sent = [];
  outlet.link = { send: (line) => sent.push(line) };
  attempt.report();
  attempt.forget();
  return sent.at(-1);
}

const failWith = async (thrown) => JSON.parse(await execute(() => Promise.reject(thrown)));

describe('whether a result is in time', () => {
  it('is decided when the handler ends, and is the last field', async () => {
    assert.match(await execute(() => 7, { timeout: 500, pause: 550 }), /"output":7,"inTime":true}$/);
    assert.match(await execute(() => assert.fail()), /^{"type":"fail".*,"inTime":true}$/);
  });

  it('a handler that blocks the event loop past its deadline is late', async () => {
    const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 250);
    assert.match(await execute(block, { timeout: 200 }), /,"inTime":false}$/);
  });

  it('a cancelled attempt is late', async () => {
    assert.match(await execute((_, attempt) => attempt.cancel('enough')), /"CANCELLED".*,"inTime":false}$/);
  });
});

describe('the error that decides', () => {
  const final = new TaskError('DECLINED', 'no', { retryable: false });
  const passing = new TaskError('BUSY', 'later');
  const wrap = (cause) => new Error('the tool failed', { cause });

  it('a wrapped TaskError keeps its code and finality', async () => {
    const own = new TaskError('OWN', 'wraps', { cause: final });
    for (const [thrown, code, retryable] of [
      [wrap(wrap(final)), 'DECLINED', false],
      [new AggregateError([new Error('other'), passing]), 'BUSY', true],
      [
        new AggregateError([...Array.from({ length: 50 }, () => wrap(passing)), wrap(final)]),
        'DECLINED',
        false,
      ],
      [own, 'OWN', true],
      [wrap(own), 'OWN', true],
      [new AggregateError([new Error('other'), null]), 'HANDLER_ERROR', true],
    ]) {
      const { error } = await failWith(thrown);
      assert.deepEqual([error.code, error.retryable], [code, retryable]);
    }
  });

  it('a failure says why it is no verdict, with values that a node knows', async () => {
    const reported = async (options) => {
      const { wait, unfit } = await failWith(wrap(new TaskError('NOT_NOW', 'why', options)));
      return [wait, unfit];
    };
    assert.deepEqual(await reported({ wait: 'time' }), ['time', undefined]);
    assert.deepEqual(await reported({ unfit: 'beforeStart' }), [undefined, 'beforeStart']);
    assert.deepEqual(await reported({ unfit: 'halfway' }), [undefined, 'halfway']);
    assert.deepEqual(await reported({ wait: 30, unfit: true }), [undefined, undefined]);
  });
});

describe('an open question', () => {
  const client = { request: async () => ({}) };
  const asks = (context) => ask(context, { prompt: 'Which region?' });
  const throwing = (error) => () => Promise.reject(error);
  const handlers = {
    'passes the error on': asks,
    'settles all promises': (context) => Promise.allSettled([asks(context)]),
    'returns nothing': (context) => asks(context).catch(() => {}),
    'wraps the error': (context) =>
      asks(context).catch((cause) => Promise.reject(new Error('no', { cause }))),
    'throws another error': (context) => asks(context).catch(throwing(new Error('no'))),
    'throws a final error': (context) =>
      asks(context).catch(throwing(new TaskError('NO', { retryable: false }))),
    'waits for its signal': (context) => Promise.allSettled([asks(context), once(context.signal, 'abort')]),
  };

  for (const [name, handler] of Object.entries(handlers)) {
    it(`parks a handler that ${name}`, async () => {
      const line = await execute(handler, { client, timeout: 5000 });
      const { type, error, wait, inTime, output } = JSON.parse(line);
      assert.deepEqual(
        [type, error?.code, wait, inTime, output],
        ['fail', 'TASK_PARKED', 'answer', true, undefined],
      );
    });
  }

  it('does not abort the questions that are asked with it', async () => {
    const arrived = [];
    const request = async (_method, _path, { body: { question }, signal }) => {
      await sleep(question.prompt, undefined, { signal });
      return arrived.push(question.prompt);
    };
    const handler = (context) => Promise.all([1, 30].map((prompt) => ask(context, { prompt })));
    await execute(handler, { client: { request } });
    assert.deepEqual(arrived, [1, 30]);
  });
});
