import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { useCluster } from '../../support/cluster.js';
import { relay } from '../../support/servers.js';
import { BOUNDED } from '../../support/waiting.js';

describe('an orchestrator that outlives its cluster', BOUNDED, () => {
  const [old, fresh] = [useCluster(1, '--no-worker'), useCluster(1, '--no-worker')];

  it('names the cause when its cache cannot follow a write', async (t) => {
    const address = await relay(t, old.url[0]);
    const orchestrator = await old.orchestrator(t, { url: address.url });
    for (let count = 0; count < 40; count++) await orchestrator.stateManager.setState('a', count);
    address.target = fresh.url[0];
    address.cut();
    await assert.rejects(orchestrator.stateManager.setState('a', 'new'), /replaced, or restored/);
    assert.equal(await orchestrator.stateManager.fetchState('a'), 'new');
    await orchestrator.shutdown();
  });

  it('notices a cluster that has more events than its own', async (t) => {
    const address = await relay(t, fresh.url[0]);
    const orchestrator = await fresh.orchestrator(t, { url: address.url });
    const other = await old.orchestrator(t);
    for (let count = 0; count < 40; count++) await other.stateManager.setState('b', count);
    address.target = old.url[0];
    address.cut();
    await assert.rejects(orchestrator.stateManager.setState('b', 'new'), /replaced, or restored/);
    await orchestrator.shutdown();
  });
});
