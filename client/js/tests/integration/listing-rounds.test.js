// Repeats each listing that is or starts a program on three healthy nodes, to find races. listings.test.js covers the loss of the leader.
//
//   ROUNDS=1000 SEED=7 node tests/integration/listing-rounds.test.js
//
// ONLY="quick-start.js examples.sh" selects listings. The seed determines the delays, but not their order.
// Rounds overlap unless the listing uses a fixed key or id, or prints something that the whole cluster shares.

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { describe, it } from 'node:test';
import { SystemOrchestrator, TaskError } from '../../src/orchestrator/index.js';
import { useCluster } from '../support/cluster.js';
import { LISTINGS } from '../support/listing.js';
import { connectAndDie, ROUNDS, Series } from '../support/rounds.js';
import { BOUNDED, eventually, holding } from '../support/waiting.js';

const ONLY = process.env.ONLY ? process.env.ONLY.split(' ') : undefined;
const FAILING = { name: 'Doomed', steps: [{ action: 'explode', retry: 1 }] };
/** How many rounds run at a time. Rounds that wait for a retry or a grace get more. */
const [ALONE, SEVERAL, MANY] = [1, 8, 32];

function explode() {
  throw new TaskError('BOOM', 'it exploded');
}

/** Fails if `actual` lacks a value of `expected`. */
function assertHas(actual, expected) {
  for (const [name, value] of Object.entries(expected)) {
    if (typeof value === 'object') assertHas(actual[name], value);
    else assert.equal(actual[name], value, name);
  }
}

describe('rounds of the listings', { timeout: BOUNDED.timeout + ROUNDS * 60_000 }, () => {
  const cluster = useCluster(3);
  const tested = [];
  const readSettings = () => cluster.client.request('GET', '/cluster/config');
  const writeSettings = (body) => cluster.client.request('PUT', '/cluster/config', { body });

  function listing(name, test) {
    tested.push(name);
    if (ONLY && !ONLY.includes(name)) return;
    for (const isDelayed of [false, true]) {
      it(`${name} ${isDelayed ? 'with random delays' : 'at once'}`, async (t) => {
        process.env.ORC_ADDR = cluster.url.join(',');
        await test(new Series(t, name, isDelayed));
      });
    }
  }

  listing('quick-start.js', (series) =>
    series.repeat(ALONE, async (round) => {
      const { orchestrator, workflowId, taskId, status } = await round.run();
      const [{ steps }, task] = await Promise.all([
        cluster.client.runs.wait(workflowId),
        cluster.client.tasks.wait(taskId),
      ]);
      // On an overloaded machine, the cluster is right to call itself unhealthy.
      assert.equal(status.healthy, status.unhealthyComponents.length === 0);
      assert.match(round.lines.join('\n'), /^System healthy: (true|false)\nActive workflows: [01]$/);
      assert.equal(orchestrator.getStatus().initialized, false);
      assert.deepEqual(series.warnings, []);
      assert.deepEqual(
        steps.map((step) => `${step.name}: ${step.status}`),
        ['Validate Data: completed', 'Transform Data: completed', 'Store Results: completed'],
      );
      assertHas(task, { priority: 5, output: { dataset: 'customer_data' } });
    }),
  );

  listing('task-priorities.js', async (series) => {
    const orchestrator = await series.start();
    await series.repeat(SEVERAL, async (round) => {
      // The listing drops the ids.
      const ids = [];
      const scheduleTask = async (task) => ids.push(await orchestrator.scheduleTask(task));
      await round.run({ orchestrator: { scheduleTask } });
      const [critical, low] = await Promise.all(ids.map((id) => orchestrator.waitForTask(id)));
      assertHas(critical, {
        name: 'Critical System Update',
        priority: 4,
        result: { updateType: 'security' },
      });
      assertHas(low, { name: 'Regular Maintenance', priority: 1, result: { action: 'cleanup' } });
    });
  });

  listing('creating-workflows.js', async (series) => {
    const executed = [];
    const handle = ({ action, workflowId }, { deadline }) => {
      executed.push({ action, workflowId, minutes: Math.round((deadline - Date.now()) / 60_000 / 5) * 5 });
      return action === 'train_model' ? { accuracy: 0.9 } : null;
    };
    const handlers = { prepare_data: handle, train_model: handle, deploy_model: handle };
    const orchestrator = await series.start(handlers);
    await series.repeat(SEVERAL, async (round) => {
      const { workflowId } = await round.run({ orchestrator });
      assertHas(await orchestrator.waitForWorkflow(workflowId), { conclusion: 'success', progress: 100 });
      const own = executed.filter((task) => task.workflowId === workflowId);
      assert.deepEqual(
        own.map(({ action }) => action),
        Object.keys(handlers),
      );
      assert.equal(own[1].minutes, 60);
    });
  });

  listing('workflow-events.js', async (series) => {
    const orchestrator = await series.start({ explode });
    await series.repeat(SEVERAL, async (round) => {
      await round.run({ orchestrator: round.listeningTo(orchestrator) });
      const [fine, doomed] = [`Fine ${round.id}.`, `Doomed ${round.id}.`];
      await orchestrator.waitForWorkflow(
        await orchestrator.createWorkflow({ name: fine, steps: [{ name: 'Echo' }] }),
      );
      await orchestrator.createWorkflow({ ...FAILING, name: doomed });
      assert.deepEqual(await round.ownLines([fine, doomed], 4), [
        `Workflow created: ${fine}`,
        `Workflow completed: ${fine}`,
        `Workflow created: ${doomed}`,
        `Workflow failed: ${doomed} - it exploded`,
      ]);
    });
  });

  // The handlers exist from the start, so a dependency can end while the next task is being scheduled.
  listing('task-dependencies.js', async (series) => {
    const executed = [];
    const handle = ({ id }) => executed.push(id);
    const orchestrator = await series.start({ collection: handle, processing: handle, reporting: handle });
    await series.repeat(SEVERAL, async (round) => {
      const { taskA, taskB, taskC } = await round.run({ orchestrator });
      const ids = [taskA, taskB, taskC];
      assertHas(await orchestrator.waitForTask(taskC), { state: 'completed', dependencies: [taskA, taskB] });
      assert.deepEqual(
        executed.filter((id) => ids.includes(id)),
        ids,
      );
    });
  });

  listing('registering-components.js', async (series) => {
    const orchestrator = await series.start();
    const { componentCoordinator } = orchestrator;
    await series.repeat(ALONE, async (round) => {
      round.after(() => componentCoordinator.unregisterComponent('data-processor'));
      await round.run({ orchestrator });
      const stored = await cluster.client.components.get('data-processor');
      const expected = { name: 'Data Processing Service', type: 'processor', version: '2.1.0' };
      assertHas(stored, { ...expected, status: 'connected' });
      assert.deepEqual(stored.capabilities.sort(), ['enrich', 'transform', 'validate']);
      assert.equal(componentCoordinator.getComponentStatus('data-processor').state, 'connected');
    });
  });

  listing('sending-messages.js', async (series) => {
    const orchestrator = await series.start();
    await orchestrator.componentCoordinator.registerComponent('data-processor', {
      handlers: {
        process: series.handler(({ payload }) => ({ [payload.operation]: payload.data.map((n) => n / 4) })),
        'system-update': series.handler(({ payload }) => `updated to ${payload.version}`),
      },
    });
    let count = 0;
    await series.repeat(SEVERAL, async (round) => {
      const own = ++count;
      const { response, responses } = await round.run({ orchestrator, rawData: [1, 2, 4 * own] });
      assert.deepEqual(response, { normalize: [0.25, 0.5, own] });
      assert.deepEqual(
        responses.find(({ componentId }) => componentId === 'data-processor'),
        { componentId: 'data-processor', payload: 'updated to 2.0.0' },
      );
    });
  });

  listing('basic-state-operations.js', async (series) => {
    const orchestrator = await series.start();
    await series.repeat(ALONE, async (round) => {
      const { version, activeWorkflows, subscriptionId } = await round.run({ orchestrator });
      round.after(() => orchestrator.stateManager.unsubscribe(subscriptionId));
      assert.deepEqual([version, activeWorkflows], ['1.0.0', ['wf-1', 'wf-2']]);
      // The next round must not find its value in the cache already.
      await cluster.client.state.set('workflows.active', []);
      await cluster.client.state.set('app.version', '1.1.0');
      await round.expectLines('App state changed: app.version = 1.1.0');
    });
  });

  listing('state-snapshots.js', async (series) => {
    const { stateManager } = await series.start();
    await series.repeat(ALONE, async (round) => {
      await stateManager.setState('app.version', round.id);
      const { snapshotId } = await round.run({ stateManager });
      round.after(() => cluster.client.request('DELETE', `/state/snapshots/${snapshotId}`));
      const values = stateManager.getStateVersions('app.version').map(({ value }) => value);
      assert.deepEqual(values.slice(-3), [round.id, '2.0.0', round.id]);
      const { metadata } = await cluster.client.request('GET', `/state/snapshots/${snapshotId}`);
      assert.deepEqual(metadata, { description: 'Before major update' });
    });
  });

  listing('automatic-error-recovery.js', async (series) => {
    await series.start({
      flaky({ payload: { id, failureCount } }, { attempt }) {
        if (attempt <= failureCount) throw new Error(`attempt ${attempt} of ${failureCount} in ${id} failed`);
      },
    });
    await series.repeat(2 * SEVERAL, async (round) => {
      const { id } = round;
      const orchestrator = await round.start((await round.run({ SystemOrchestrator })).orchestrator);
      const schedule = (failureCount) =>
        orchestrator.scheduleTask({ name: 'Flaky', type: 'flaky', payload: { id, failureCount } });
      await Promise.all([schedule(1), schedule(3)]);
      assert.deepEqual((await round.ownLines([`${id} `], 2)).sort(), [
        `Failed to recover from: attempt 1 of 3 in ${id} failed`,
        `Recovered from: attempt 1 of 1 in ${id} failed`,
      ]);
    });
  });

  listing('custom-error-handling.js', async (series) => {
    const orchestrator = await series.start({ explode });
    await series.repeat(MANY, async (round) => {
      await round.run({ orchestrator: round.listeningTo(orchestrator) });
      await connectAndDie(cluster.url, round.id);
      round.after(() => cluster.client.components.deregister(round.id));
      const id = await orchestrator.createWorkflow(FAILING);
      assert.deepEqual((await round.ownLines([`${round.id} `, id], 2)).sort(), [
        `Component ${round.id} timed out`,
        `Workflow ${id} failed`,
      ]);
    });
  });

  listing('system-status.js', async (series) => {
    let hold;
    const orchestrator = await series.start({ hold: (task, context) => hold.handler(task, context) });
    await series.repeat(ALONE, async (round) => {
      hold = holding();
      const id = await orchestrator.createWorkflow({ name: 'Held', steps: [{ action: 'hold' }] });
      round.after(hold.release);
      round.after(() => orchestrator.waitForWorkflow(id));
      await eventually(() => hold.started.length === 1);
      await eventually(async () => {
        const { healthy, components } = await orchestrator.fetchStatus();
        const { taskScheduler, componentCoordinator } = components;
        return healthy && taskScheduler.runningTasks === 1 && componentCoordinator.connectedComponents === 2;
      });
      const { status } = await round.run({ orchestrator });
      assert.ok(status.uptime > 0);
      await round.expectLines(
        `System Status:\n- Initialized: true\n- Healthy: true\n- Uptime: ${status.uptime}ms\n` +
          '- Active Workflows: 1\n- Running Tasks: 1\n- Connected Components: 2\n',
      );
    });
  });

  listing('health-check-events.js', (series) =>
    series.repeat(SEVERAL, async (round) => {
      const orchestrator = await round.start(new SystemOrchestrator({ healthCheckInterval: 100 }));
      await round.run({ orchestrator });
      await eventually(() => round.lines.length > 0);
      assert.deepEqual([...new Set(round.lines)], ['✅ System health check passed']);
    }),
  );

  listing('pre-configured-orchestrators.js', async (series) => {
    await series.start({ explode });
    const before = await readSettings();
    await series.repeat(ALONE, async (round) => {
      const { devOrchestrator, prodOrchestrator, testOrchestrator } = await round.run();
      assertHas(devOrchestrator.config, { maxConcurrentWorkflows: 5, enableErrorRecovery: false });
      assertHas(prodOrchestrator.config, { maxConcurrentWorkflows: 50, maxConcurrentTasks: 200 });
      assertHas(testOrchestrator.config, { enablePersistence: false, enableMonitoring: false });
      const retries = async (orchestrator) => {
        await round.start(orchestrator);
        const id = await orchestrator.scheduleTask({ name: 'Doomed', type: 'explode' }, { retryDelay: 0 });
        return (await orchestrator.waitForTask(id)).retryCount;
      };
      const all = [devOrchestrator, prodOrchestrator, testOrchestrator];
      assert.deepEqual(await Promise.all(all.map(retries)), [0, 2, 0]);
      assert.equal(
        series.warnings.filter((text) => text.includes('the cluster keeps its settings')).length,
        3,
      );
    });
    assert.deepEqual(await readSettings(), before);
  });

  listing('basic-configuration.js', async (series) => {
    const before = await readSettings();
    await series.repeat(ALONE, async (round) => {
      round.after(() => writeSettings(before));
      const { config } = await round.run();
      await writeSettings({ maxConcurrentTasks: 7, retryDelay: 7 });
      await (await round.start(new SystemOrchestrator(config))).configureCluster();
      assertHas(await readSettings(), config);
      assert.match(
        series.warnings.join(),
        /^orc: the cluster keeps its settings: maxConcurrentTasks is 7, not 50\./,
      );
    });
  });

  listing('advanced-configuration.js', async (series) => {
    const before = await readSettings();
    await series.repeat(ALONE, async (round) => {
      round.after(() => writeSettings(before));
      const { advancedConfig } = await round.run();
      const orchestrator = await round.start(new SystemOrchestrator(advancedConfig));
      await orchestrator.configureCluster();
      const { workflow, components } = advancedConfig;
      assertHas(await readSettings(), { workflow, components });
      assert.equal(orchestrator.getStatus().components.stateManager.backupEnabled, true);
      const { warnings } = series;
      assert.match(
        warnings.join(),
        /^orc: the cluster keeps its settings: .*enableBackup is false, not true/,
      );
      assert.equal(warnings.filter((text) => text.includes('no effect: tasks.schedulingInterval')).length, 1);
    });
  });

  // The listing restores version 2, and the versions of a key never repeat, so each round gets a key of its own.
  // It runs last, because every later orchestrator would load these keys.
  listing('state-versioning.js', async (series) => {
    const { stateManager: shared } = await series.start();
    await series.repeat(SEVERAL, async (round) => {
      const stateManager = {};
      for (const method of ['setState', 'getStateVersions', 'restoreStateVersion'])
        stateManager[method] = (key, ...values) => shared[method](`${round.id}.${key}`, ...values);
      const { versions, config } = await round.run({ stateManager });
      await round.expectLines('3 versions available');
      assert.deepEqual(
        versions.map(({ value }) => value),
        [10, 15, 20],
      );
      const restored = stateManager.getStateVersions('config.workers')[3];
      assertHas(restored, { version: 4, value: 15, metadata: { restoredFrom: 2 } });
      assert.equal(new SystemOrchestrator(config).config.state.enableVersioning, true);
    });
  });

  listing('examples.sh', (series) =>
    series.repeat(ALONE, async (round) => {
      await round.run();
      assert.deepEqual(round.lines.filter((line) => !/^(\n## |Healthy: )/.test(line)).sort(), [
        'After 10 epochs, the deployment is completed',
        'After 2 epochs, the deployment is skipped',
        'Durable message: login',
        'Recovered from: the service is busy',
        'Reply: HELLO',
        'Sum of 20 squares: 2870',
        'The text has 6 words',
        'Versions: 10,20,10',
        'example.workers is now 10',
        'example.workers is now 10',
        'example.workers is now 20',
      ]);
    }),
  );

  it('has rounds for every listing but the two that start these tests', () => {
    const listings = readdirSync(LISTINGS).filter((name) => !name.endsWith('-tests.sh'));
    assert.deepEqual(tested.sort(), listings.sort());
    for (const name of ONLY ?? [])
      assert.ok(tested.includes(name), `ONLY names ${name}, which is no listing`);
  });
});
