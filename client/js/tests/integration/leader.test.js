import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Client } from '../../src/orchestrator/index.js';
import { useCluster } from '../support/cluster.js';
import { BOUNDED, eventually, holding } from '../support/waiting.js';

describe('on three real nodes', BOUNDED, () => {
  const cluster = useCluster(3, '--no-worker');

  it('a client and a worker follow the leader, and no task runs twice', async (t) => {
    const leader = await cluster.leader();
    const client = new Client({ url: [...leader.url].reverse() });
    const [hold, echoed, warnings] = [holding(), [], []];
    const worker = cluster.worker(t, { onWarning: (text) => warnings.push(text) }, client);
    await worker
      .task('hold', hold.handler)
      .task('echo', ({ id }) => echoed.push(id))
      .start();
    const ids = [];
    const schedule = async (action) => ids.push(await client.tasks.schedule({ name: action, action }));
    // Tasks keep arriving, so that some are on their way during the move.
    const bothReach = (node) =>
      eventually(async () => {
        await Promise.all(['echo', 'echo', 'echo'].map(schedule));
        const { seenBy } = await client.request('GET', '/cluster');
        return seenBy === node && (await client.components.get(worker.id)).node === node;
      });

    try {
      await bothReach(leader.id);
      await schedule('hold');
      await eventually(() => hold.started.length === 1);
      const to = [...cluster.nodes.keys()].find((id) => id !== leader.id);
      await Promise.all([
        client.request('POST', '/cluster/transfer-leadership', { body: { to } }),
        bothReach(to),
      ]);
    } finally {
      hold.release();
    }

    for (const id of ids) {
      const { status, attempts, lost } = await client.tasks.wait(id);
      assert.deepEqual({ status, attempts, lost }, { status: 'completed', attempts: 1, lost: 0 });
    }
    assert.deepEqual([echoed.length + hold.started.length, warnings], [ids.length, []]);
  });
});
