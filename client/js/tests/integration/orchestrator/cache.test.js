import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OrchestratorUtils } from '../../../src/orchestrator/index.js';
import { useCluster } from '../../support/cluster.js';
import { relay } from '../../support/servers.js';
import { BOUNDED, eventually, record } from '../../support/waiting.js';

describe('the cache of an orchestrator', BOUNDED, () => {
  const cluster = useCluster(3);

  it('starts with the keys and versions that exist', async (t) => {
    const { state } = cluster.client;
    await state.transact({
      ops: Array.from({ length: 600 }, (_, n) => ({ op: 'set', key: `old.n${n}`, value: n })),
    });
    await state.delete('old.n1');
    for (const value of ['a', 'b']) await state.set('old.n1', value);
    await state.set('elsewhere', true);

    const { stateManager } = await cluster.orchestrator(t, { state: { cachePrefix: 'old.' } });
    assert.equal(stateManager.getStateKeys().length, 600);
    assert.deepEqual(
      stateManager.getStateVersions('old.n1').map(({ value }) => value),
      ['a', 'b'],
    );
    assert.throws(() => stateManager.getState('elsewhere'), { code: 'USAGE' });
    assert.equal(await stateManager.fetchState('elsewhere'), true);
  });

  it('sees each change once while the leader is killed', async (t) => {
    const leader = await cluster.leader();
    const [writer, reader] = await Promise.all(
      [1, 2].map(() => cluster.orchestrator(t, { url: leader.url })),
    );
    const seen = [];
    reader.stateManager.subscribe('counter', ({ newValue }) => seen.push(newValue));
    const numbers = Array.from({ length: 30 }, (_, number) => number);
    for (const number of numbers) {
      const write = writer.stateManager.setState('counter', number);
      if (number === 10) await cluster.kill(leader);
      await write;
      assert.equal(writer.stateManager.getState('counter'), number);
    }
    await eventually(() => seen.at(-1) === 29);
    assert.deepEqual(seen, numbers);
    assert.deepEqual(
      reader.stateManager.getStateVersions('counter'),
      writer.stateManager.getStateVersions('counter'),
    );
  });

  it('follows the restore of a snapshot by another program, and the expiry of a key', async (t) => {
    const { state } = cluster.client;
    const { stateManager } = await cluster.orchestrator(t);
    await stateManager.setState('kept', 1);
    const { id } = await state.createSnapshot();
    await stateManager.setState('kept', 2);
    await stateManager.setState('added', 3);
    await state.restoreSnapshot(id);
    await eventually(() => stateManager.getState('kept') === 1 && stateManager.getState('added') === null);
    const deleted = record(stateManager, 'stateDeleted');
    await stateManager.setState('brief', 4, { ttl: new Date(Date.now() + 50) });
    assert.deepEqual(await eventually(() => deleted[0]), { key: 'brief', previousValue: 4 });
  });

  it('is unhealthy while the cluster is out of reach', async (t) => {
    const way = await relay(t, (await cluster.leader()).url[0]);
    const orchestrator = await cluster.orchestrator(t, { url: way.url });
    const check = OrchestratorUtils.createHealthCheck(orchestrator);
    await eventually(async () => (await check()).healthy);
    way.isOpen = false;
    way.cut();
    assert.equal((await check()).healthy, false);
    assert.deepEqual(orchestrator.getStatus().unhealthyComponents, ['cluster']);
    way.isOpen = true;
    await eventually(() => orchestrator.getStatus().healthy);
  });
});
