import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { useCluster } from '../../support/cluster.js';
import { BOUNDED, eventually, holding } from '../../support/waiting.js';

describe('the shutdown of an orchestrator', BOUNDED, () => {
  const cluster = useCluster(1, '--no-worker');

  it('a wait with a signal of its own does not keep the process alive', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const taskId = await orchestrator.scheduleTask({ name: 'Never', type: 'never' });
    const workflowId = await orchestrator.createWorkflow({ name: 'Never', steps: [{ action: 'never' }] });
    const options = { signal: new AbortController().signal, timeout: 20_000 };
    const waits = [
      orchestrator.waitForTask(taskId, options),
      orchestrator.waitForWorkflow(workflowId, options),
    ];
    const ends = waits.map((wait) => assert.rejects(wait, { code: 'NOT_INITIALIZED' }));
    await Promise.all([orchestrator.shutdown(), ...ends]);
  });

  it('a component that is registered during the drain does not stay connected', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const hold = holding();
    orchestrator.registerTask('hold', hold.handler, { id: 'holder' });
    await orchestrator.scheduleTask({ name: 'Hold', type: 'hold' });
    await eventually(() => hold.started.length > 0);
    orchestrator.shutdown();
    await eventually(async () => (await cluster.client.components.get('holder')).status === 'draining');
    const late = orchestrator.componentCoordinator.registerComponent('late').finally(hold.release);
    await assert.rejects(late, { code: 'NOT_INITIALIZED' });
  });
});
