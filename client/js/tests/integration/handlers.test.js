import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { before, describe, it } from 'node:test';
import { fetchValue, setVars, storeValue } from '../../src/orchestrator/index.js';
import { useCluster } from '../support/cluster.js';
import { BOUNDED, take } from '../support/waiting.js';

const expression = (text) => `\${{ ${text} }}`;

describe('a handler with the token of a worker', BOUNDED, () => {
  const cluster = useCluster(1, '--access', 'on', '--no-worker');
  let admin;
  let limited;
  before(async () => {
    ({ admin, limited } = await cluster.clients('worker'));
  });
  const runToEnd = async (definition, inputs) =>
    admin.runs.wait(
      await admin.runs.start({ name: 'test', defaults: { retry: 1 }, ...definition }, { inputs }),
    );

  it('passes a large value to a later step and to another run', async (t) => {
    const value = { text: 'é'.repeat(1 << 20) };
    await cluster
      .worker(t, {}, limited)
      .task('store', async (_task, context) => {
        const reference = await storeValue(context, value);
        assert.deepEqual(await fetchValue(context, reference), value);
        await assert.rejects(fetchValue(context, 'text'), { code: 'USAGE' });
        return { reference };
      })
      .task(
        'fetch',
        async ({ payload }, context) => (await fetchValue(context, payload.reference)).text.length,
      )
      .start();
    const fetching = (from) => ({ action: 'fetch', with: { reference: expression(`${from}.reference`) } });
    const { steps } = await runToEnd({ steps: [{ id: 'a', action: 'store' }, fetching('steps.a.outputs')] });
    assert.deepEqual([steps[0].error, steps[1].output], [null, 1 << 20]);
    const { reference } = steps[0].output;
    assert.equal((await runToEnd({ steps: [fetching('inputs')] }, { reference })).steps[0].output, 1 << 20);

    const input = await admin.request('GET', `/artifacts/${reference.id}/content`);
    const file = execFileSync('tar', ['-xOf', '-', 'value.json'], { input, maxBuffer: 4 << 20 });
    assert.deepEqual(JSON.parse(file), value);
  });

  it('sets variables, and its log can be read', async (t) => {
    const lines = Array.from({ length: 5100 }, (_, index) => `${index}`);
    await cluster
      .worker(t, {}, limited)
      .task('count', (_task, context) => {
        setVars(context, { a: 1, b: 1 });
        setVars(context, { b: 2 });
        assert.throws(() => setVars(context, { c: 1n }), { code: 'USAGE' });
        context.log(lines.join('\n'));
      })
      .start();
    const { id, outputs } = await runToEnd({
      vars: { a: 0, b: 0 },
      steps: [{ id: 'count', action: 'count' }],
      outputs: { sum: expression('vars.a + vars.b') },
    });
    assert.deepEqual(outputs, { sum: 3 });
    const logged = await take(admin.runs.logs(id, { step: 'count' }));
    assert.deepEqual(
      logged.map(({ text }) => text),
      lines,
    );
    const tail = await take(admin.tasks.logs(logged[0].taskId, { tail: 2 }));
    assert.deepEqual(
      tail.map(({ text }) => text),
      lines.slice(-2),
    );
  });
});
