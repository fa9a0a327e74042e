import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { DevCluster, TaskError, Worker } from '../../src/orchestrator/index.js';
import { BOUNDED, eventually } from '../support/waiting.js';

describe('a cluster for tests', BOUNDED, () => {
  let cluster;
  let orc;
  before(async () => {
    cluster = await DevCluster.start();
    orc = cluster.client;
    await orc.request('PUT', '/cluster/config', { body: { tasks: { deadlockDetectionInterval: 200 } } });
  });
  after(() => cluster.stop());
  const worker = (t, slots) => {
    const created = new Worker(orc, { slots });
    t.after(() => created.stop());
    return created;
  };

  it('skips the waits of a file', async () => {
    const steps = [{ wait: '30d' }, { run: 'true' }, { wait: '30d' }];
    const run = await orc.runs.start({ name: 'trial', steps });
    await cluster.advance('59d');
    assert.equal((await orc.runs.get(run)).status, 'waiting');
    await cluster.advance('2d');
    assert.equal((await orc.runs.get(run)).status, 'completed');
  });

  it('reports handlers that fill their worker while they wait', async (t) => {
    const deadlocks = async () => (await orc.status()).components.taskScheduler.deadlocks;
    const parent = await orc.tasks.schedule({ name: 'parent', action: 'parent' });
    await worker(t, 1)
      .task(
        'parent',
        async () => void (await orc.tasks.wait(await orc.tasks.schedule({ name: 'c', action: 'child' }))),
      )
      .task('child', () => {})
      .start();
    await eventually(async () => /wait for tasks of `child`/.test(await deadlocks()));
    await worker(t, 1)
      .task('child', () => {})
      .start();
    assert.equal((await orc.tasks.wait(parent)).status, 'completed');
    await eventually(async () => (await deadlocks()).length === 0);
  });

  it('passes a task that one worker cannot read to another', async (t) => {
    await worker(t, 8)
      .task('shape', () => {
        throw new TaskError('INVALID_PAYLOAD', 'unknown shape', { retryable: false, unfit: 'code' });
      })
      .start();
    await worker(t, 1)
      .task('shape', () => 'new')
      .start();
    const ended = await orc.tasks.wait(await orc.tasks.schedule({ name: 'shape', action: 'shape' }));
    assert.deepEqual([ended.output, ended.attempts], ['new', 1]);
  });
});
