import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TaskError } from '../../../src/errors.js';
import { Attempt } from '../../../src/worker/attempt.js';
import { Outlet } from '../../../src/worker/outlet.js';

/** Returns the error and the log, without the lines of stacks. */
async function execute(handler) {
  const sent = [];
  const outlet = new Outlet(() => {});
  outlet.link = { send: (line) => sent.push(JSON.parse(line)) };
  const order = { taskId: 'task', token: 1, deadline: Date.now() + 600_000 };
  const attempt = new Attempt(outlet, order, 0);
  await attempt.run(handler, order);
  attempt.forget();
  const log = sent.flatMap(({ lines = [] }) => lines.map(({ text }) => text));
  return { ...sent.at(-1).error, log: log.filter((line) => !line.startsWith('    at ')) };
}

const failWith = (thrown) => execute(() => Promise.reject(thrown));

describe('the reason of a failure', () => {
  it('all causes reach the error and the log, even in a circle', async () => {
    const inner = Object.assign(new Error('refused'), { headers: 'private' });
    inner.cause = new TypeError('fetch failed', { cause: new AggregateError([inner], 'no address') });
    const { message, log } = await failWith(inner.cause);
    assert.equal(message, 'fetch failed: no address: refused');
    assert.deepEqual(log, [
      'TypeError: fetch failed',
      'caused by: AggregateError: no address',
      'caused by: Error: refused',
    ]);
  });

  it('the cause of a TaskError is logged', async () => {
    const { message, log } = await failWith(new TaskError('NO', 'why', { cause: new Error('inner') }));
    assert.deepEqual([message, log.at(-1)], ['why', 'caused by: Error: inner']);
    assert.deepEqual((await failWith(new TaskError('NO', 'why'))).log, []);
  });

  it('thrown and logged objects show their content', async () => {
    assert.equal((await failWith({ status: 500 })).message, '{"status":500}');
    assert.equal((await failWith(undefined)).message, 'undefined');
    const circle = { n: 1n };
    circle.all = new Set([circle]);
    const { log } = await execute((_task, { log }) => {
      log('rows', 3, { a: 1 });
      log(circle);
      ['a', 'b'].forEach(log);
    });
    assert.deepEqual(log, ['rows 3 {"a":1}', '{"n":"1","all":["(circular)"]}', 'a', 'b']);
  });

  it('a TaskError stays final without a message, and from a second copy of the package', async () => {
    const copy = await import('../../../src/errors.js?copy');
    assert.notEqual(copy.TaskError, TaskError);
    const final = { retryable: false };
    for (const error of [new TaskError('NO', final), new copy.TaskError('NO', 'NO', final)]) {
      assert.deepEqual(await failWith(error), { code: 'NO', message: 'NO', retryable: false, log: [] });
    }
  });
});
