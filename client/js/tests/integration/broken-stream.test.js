import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { useCluster } from '../support/cluster.js';
import { relay } from '../support/servers.js';
import { BOUNDED, eventually, record } from '../support/waiting.js';

describe('an orchestrator whose stream fails', BOUNDED, () => {
  const cluster = useCluster(1, '--set', 'events.count=1000');

  it('loads its cache again after a compaction, and says so', async (t) => {
    const { state, events } = cluster.client;
    const way = await relay(t, cluster.url[0]);
    const orchestrator = await cluster.orchestrator(t, { url: way.url, state: { cachePrefix: 'app.' } });
    const { stateManager } = orchestrator;
    for (const key of ['app.changed', 'app.deleted', 'app.same']) await stateManager.setState(key, 1);
    const [errors, changes] = ['error', 'stateChanged'].map((name) => record(orchestrator, name));

    way.isOpen = false;
    way.cut();
    await state.set('app.changed', 2);
    await state.delete('app.deleted');
    const { lastSeq } = await events.page({ limit: 1 });
    const ops = Array.from({ length: 1000 }, (_, value) => ({ op: 'set', key: `noise.n${value}`, value }));
    for (let round = 0; round < 3; round++) await state.transact({ ops });
    await eventually(async () => {
      // A node deletes old events when it writes new ones.
      await state.set('noise.more', 1);
      return (await events.page({ limit: 1 })).firstSeq > lastSeq;
    });
    way.isOpen = true;

    await eventually(() => errors.some(({ code }) => code === 'EVENTS_COMPACTED'));
    await state.set('app.later', 3);
    await eventually(() => stateManager.getState('app.later') === 3);
    assert.deepEqual(
      changes.map(({ operation, key }) => `${operation} ${key}`),
      ['update app.changed', 'delete app.deleted', 'create app.later'],
    );
    assert.deepEqual(
      stateManager.getStateVersions('app.changed').map(({ value }) => value),
      [1, 2],
    );
  });

  it('still gets changes if the stream hangs', async (t) => {
    const way = await relay(t, cluster.url[0]);
    const { stateManager } = await cluster.orchestrator(t, {
      url: way.url,
      state: { cachePrefix: 'quiet.' },
    });
    await eventually(way.stallStreams);
    await stateManager.setState('quiet.own', 1);
    assert.equal(stateManager.getState('quiet.own'), 1);
    await cluster.client.state.set('quiet.other', 2);
    await eventually(() => stateManager.getState('quiet.other') === 2);
    assert.equal(way.stallStreams(), 1, 'the change did not have to wait for a new stream');
  });
});
