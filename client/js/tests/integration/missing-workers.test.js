import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { useCluster } from '../support/cluster.js';
import { BOUNDED, eventually, holding } from '../support/waiting.js';

/** The actions that the warnings name, once there are `count` warnings. */
async function warnedActions({ warnings }, count) {
  await eventually(() => warnings.length >= count);
  return warnings.map((text) => /registerTask\('(\w+)'/.exec(text)?.[1] ?? text).sort();
}

describe('an action that no worker offers', { ...BOUNDED, concurrency: true }, () => {
  const cluster = useCluster(1);

  it('causes one warning when a task needs it', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const first = await orchestrator.scheduleTask({ name: 'Collect', type: 'collection' });
    await orchestrator.scheduleTask({ name: 'Collect', type: 'collection' });
    await orchestrator.scheduleTask({ name: 'Process', type: 'processing', dependencies: [first] });
    assert.deepEqual(await warnedActions(orchestrator, 1), ['collection']);
    assert.match(
      orchestrator.warnings[0],
      /^"Collect" waits, because no worker offers the action collection: /,
    );
    orchestrator.registerTask('collection', () => {});
    assert.deepEqual(await warnedActions(orchestrator, 2), ['collection', 'processing']);
  });

  it('causes a warning for steps, also of stored workflows and child runs', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    for (const name of ['stored', 'child'])
      await cluster.client.workflows.apply({ name, steps: [{ action: name }] });
    await orchestrator.createWorkflow('stored');
    for (const step of [
      { type: 'task', config: { action: 'prepare_data' } },
      { workflow: 'child' },
      { id: 'each', foreach: { items: [1, 2] }, steps: [{ action: 'item' }] },
    ])
      await orchestrator.createWorkflow({ name: 'Inline', steps: [step] });
    assert.deepEqual(await warnedActions(orchestrator, 4), ['child', 'item', 'prepare_data', 'stored']);
  });

  it('is not confused with a busy worker, the work of others, or a component without slots', async (t) => {
    const hold = holding();
    t.after(() => hold.release());
    const orchestrator = await cluster.orchestrator(t);
    orchestrator.registerTask('busy', hold.handler, { slots: 1 });
    await orchestrator.componentCoordinator.registerComponent('talker', { capabilities: ['validate'] });
    await cluster.client.tasks.schedule({ name: 'Foreign', action: 'foreign' });
    for (const type of ['busy', 'busy', 'validate']) await orchestrator.scheduleTask({ name: 'Own', type });
    assert.deepEqual(await warnedActions(orchestrator, 1), ['validate']);
  });
});
