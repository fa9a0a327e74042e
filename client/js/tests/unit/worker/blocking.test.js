import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Client, Worker } from '../../../src/orchestrator/index.js';
import { fakeCluster } from '../../support/fake-cluster.js';
import { BOUNDED, eventually } from '../../support/waiting.js';

const block = (duration) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, duration);

/** Gives a worker eight tasks at once. Returns its warnings when all have a result. */
async function execute(t, heartbeatInterval, handler) {
  const [node] = (await fakeCluster(t, 'a')).nodes;
  node.heartbeatInterval = heartbeatInterval;
  const warnings = [];
  const worker = new Worker(new Client({ url: node.url }), {
    id: 'w',
    onWarning: (text) => warnings.push(text),
  });
  const resultCount = () => node.sessions.at(-1).received.filter(({ type }) => type === 'complete').length;
  await worker.task('block', () => handler(resultCount())).start();
  for (const taskId of 'abcdefgh') {
    node.sessions[0].send('task', { taskId, token: 1, action: 'block', deadline: Date.now() + 600_000 });
  }
  await eventually(() => resultCount() >= 8);
  node.sessions.at(-1).send('bye', { reason: 'drained' });
  await worker.stop();
  return warnings;
}

describe('handlers that block', BOUNDED, () => {
  it('results leave before the last handler starts', async (t) => {
    let delivered;
    const warnings = await execute(t, 60_000, async (resultCount) => {
      delivered = resultCount;
      await null;
      block(30);
    });
    assert.deepEqual([delivered > 0, warnings], [true, []]);
  });

  it('a block that costs the session causes a warning', async (t) => {
    assert.match((await execute(t, 30, () => block(70)))[0], /event loop was blocked/);
  });
});
