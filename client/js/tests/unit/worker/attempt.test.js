import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, it } from 'node:test';
import { Attempt } from '../../../src/worker/attempt.js';
import { Outlet } from '../../../src/worker/outlet.js';

describe('an attempt', () => {
  it('a handler that returns early because of its timeout does not complete the task', async (t) => {
    const sent = [];
    const outlet = new Outlet(() => {});
    outlet.link = { send: (line) => sent.push(JSON.parse(line)) };
    const order = { taskId: 'task', token: 1, deadline: Date.now() + 100 };
    const attempt = new Attempt(outlet, order, 60_000);
    t.after(() => attempt.forget());
    await attempt.run((_task, { signal }) => once(signal, 'abort').then(() => 'half'), order);
    assert.deepEqual(
      sent.map(({ type, error, output }) => [type, error?.code, output]),
      [['fail', 'TASK_TIMEOUT', 'half']],
    );
  });
});
