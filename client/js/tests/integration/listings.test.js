// The listings of the JavaScript orchestrator API. Each runs unchanged on three nodes, and loses the leader.

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { SystemOrchestrator, TaskError } from '../../src/orchestrator/index.js';
import { useCluster } from '../support/cluster.js';
import { LISTINGS, Stage } from '../support/listing.js';
import { BOUNDED, eventually, holding, run, take } from '../support/waiting.js';

const FAILING = { name: 'Doomed', steps: [{ action: 'explode', retry: 1 }] };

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

describe('listings', BOUNDED, () => {
  const cluster = useCluster(3);
  const untested = new Set(readdirSync(LISTINGS));

  function listing(name, test) {
    untested.delete(name);
    it(name, async (t) => test(await Stage.prepare(t, cluster, name)));
  }

  listing('quick-start.js', async (stage) => {
    const { orchestrator, workflowId, taskId, status } = await stage.killingLeader(() => stage.run());
    assert.match(stage.lines.join('\n'), /^System healthy: (true|false)\nActive workflows: [01]$/);
    assert.equal(status.healthy, status.unhealthyComponents.length === 0);
    assert.equal(orchestrator.getStatus().initialized, false);
    assert.deepEqual(stage.warnings, []);

    const { steps } = await cluster.client.runs.wait(workflowId);
    assert.deepEqual(
      steps.map((step) => `${step.name}: ${step.status}`),
      ['Validate Data: completed', 'Transform Data: completed', 'Store Results: completed'],
    );
    assertHas(await cluster.client.tasks.wait(taskId), { priority: 5, output: { dataset: 'customer_data' } });
    assert.equal(
      (await take(cluster.client.runs.list())).length,
      1,
      'the repeated request made no second run',
    );
  });

  listing('task-priorities.js', async (stage) => {
    const orchestrator = await stage.start();
    await stage.killingLeader(() => stage.run({ orchestrator }), 2);
    const tasks = await take(cluster.client.tasks.list({ action: 'echo' }), 2);
    const [low, critical] = await Promise.all(tasks.map(({ id }) => orchestrator.waitForTask(id)));
    assertHas(critical, { name: 'Critical System Update', priority: 4, result: { updateType: 'security' } });
    assertHas(low, { name: 'Regular Maintenance', priority: 1, result: { action: 'cleanup' } });
  });

  listing('creating-workflows.js', async (stage) => {
    const orchestrator = await stage.start();
    const actions = ['prepare_data', 'train_model', 'deploy_model'];
    const executed = [];
    for (const action of actions) {
      orchestrator.registerTask(action, (_task, { deadline }) => {
        executed.push({ action, minutes: Math.round((deadline - Date.now()) / 60_000 / 5) * 5 });
        return action === 'train_model' ? { accuracy: 0.9 } : null;
      });
    }
    const { workflowId } = await stage.killingLeader(() => stage.run({ orchestrator }));
    assertHas(await orchestrator.waitForWorkflow(workflowId), { conclusion: 'success', progress: 100 });
    assert.deepEqual(
      executed.map(({ action }) => action),
      actions,
    );
    assert.equal(executed[1].minutes, 60);
  });

  listing('workflow-events.js', async (stage) => {
    const orchestrator = await stage.start();
    orchestrator.registerTask('explode', explode);
    await stage.run({ orchestrator });
    await stage.killingLeader(async () => {
      await orchestrator.waitForWorkflow(
        await orchestrator.createWorkflow({ name: 'Fine', steps: [{ name: 'Echo' }] }),
      );
      await orchestrator.createWorkflow(FAILING);
    });
    await stage.expectLines(
      'Workflow created: Fine',
      'Workflow completed: Fine',
      'Workflow created: Doomed',
      'Workflow failed: Doomed - it exploded',
    );
  });

  listing('task-dependencies.js', async (stage) => {
    const orchestrator = await stage.start();
    const { taskA, taskB, taskC } = await stage.killingLeader(() => stage.run({ orchestrator }), 2);
    assertHas(await orchestrator.taskScheduler.getTaskStatus(taskC), {
      state: 'blocked',
      dependenciesMet: false,
      dependencies: [taskA, taskB],
    });
    const executed = [];
    for (const type of ['reporting', 'processing', 'collection']) {
      orchestrator.registerTask(type, ({ id }) => executed.push(id));
    }
    assert.equal((await orchestrator.waitForTask(taskC)).state, 'completed');
    assert.deepEqual(executed, [taskA, taskB, taskC]);
  });

  listing('registering-components.js', async (stage) => {
    const orchestrator = await stage.start();
    await stage.killLeader();
    await stage.run({ orchestrator });
    const expected = {
      name: 'Data Processing Service',
      type: 'processor',
      version: '2.1.0',
      capabilities: ['enrich', 'transform', 'validate'],
    };
    const stored = await cluster.client.components.get('data-processor');
    assertHas({ ...stored, capabilities: stored.capabilities.sort() }, { ...expected, status: 'connected' });
    assert.equal(orchestrator.componentCoordinator.getComponentStatus('data-processor').state, 'connected');
  });

  // A message arrives at most once, so one that is inside the dying node fails. These are sent during the election.
  listing('sending-messages.js', async (stage) => {
    const orchestrator = await stage.start();
    await orchestrator.componentCoordinator.registerComponent('data-processor', {
      handlers: {
        process: ({ payload }) => ({ [payload.operation]: payload.data.map((value) => value / 4) }),
        'system-update': ({ payload }) => `updated to ${payload.version}`,
      },
    });
    await stage.killLeader();
    const { response, responses } = await stage.run({ orchestrator, rawData: [1, 2, 4] });
    assert.deepEqual(response, { normalize: [0.25, 0.5, 1] });
    assert.deepEqual(
      responses.find(({ componentId }) => componentId === 'data-processor'),
      { componentId: 'data-processor', payload: 'updated to 2.0.0' },
    );
  });

  listing('basic-state-operations.js', async (stage) => {
    const orchestrator = await stage.start();
    const { version, activeWorkflows } = await stage.killingLeader(() => stage.run({ orchestrator }));
    assert.deepEqual([version, activeWorkflows], ['1.0.0', ['wf-1', 'wf-2']]);
    await cluster.client.state.set('other.version', 'unseen');
    await cluster.client.state.set('app.version', '1.1.0');
    await stage.expectLines('App state changed: app.version = 1.1.0');
  });

  listing('state-versioning.js', async (stage) => {
    const { stateManager } = await stage.start();
    const { versions, config } = await stage.killingLeader(() => stage.run({ stateManager }), 2);
    await stage.expectLines('3 versions available');
    assert.deepEqual(
      versions.map(({ value }) => value),
      [10, 15, 20],
    );
    assertHas(stateManager.getStateVersions('config.workers')[3], {
      version: 4,
      value: 15,
      metadata: { restoredFrom: 2 },
    });
    assert.equal(new SystemOrchestrator(config).config.state.enableVersioning, true);
  });

  listing('state-snapshots.js', async (stage) => {
    const { stateManager } = await stage.start();
    await stateManager.setState('app.version', '1.0.0');
    const { snapshotId } = await stage.killingLeader(() => stage.run({ stateManager }), 3);
    const values = stateManager.getStateVersions('app.version').map(({ value }) => value);
    assert.deepEqual(values.slice(-3), ['1.0.0', '2.0.0', '1.0.0']);
    const { metadata } = await cluster.client.request('GET', `/state/snapshots/${snapshotId}`);
    assert.deepEqual(metadata, { description: 'Before major update' });
  });

  listing('automatic-error-recovery.js', async (stage) => {
    const orchestrator = await stage.start((await stage.run({ SystemOrchestrator })).orchestrator);
    orchestrator.registerTask('flaky', ({ payload }, { attempt }) => {
      if (attempt <= payload) throw new Error(`attempt ${attempt} of ${payload} failed`);
    });
    const schedule = (payload) => orchestrator.scheduleTask({ name: 'Flaky', type: 'flaky', payload });
    await stage.killingLeader(() => Promise.all([schedule(1), schedule(3)]));
    await eventually(() => stage.lines.length === 2);
    assert.deepEqual(stage.lines.sort(), [
      'Failed to recover from: attempt 1 of 3 failed',
      'Recovered from: attempt 1 of 1 failed',
    ]);
  });

  listing('custom-error-handling.js', async (stage) => {
    const orchestrator = await stage.start();
    orchestrator.registerTask('explode', explode);
    await stage.run({ orchestrator });
    const program = `
        import { Client, Worker } from './src/orchestrator/index.js';
        await new Worker(new Client(), { id: 'mortal' }).start();
        process.exit();`;
    await run(process.execPath, ['--input-type=module', '-e', program]);
    const id = await stage.killingLeader(() => orchestrator.createWorkflow(FAILING));
    await eventually(() => stage.lines.length === 2);
    assert.deepEqual(stage.lines.sort(), ['Component mortal timed out', `Workflow ${id} failed`]);
  });

  listing('system-status.js', async (stage) => {
    const orchestrator = await stage.start();
    const hold = holding();
    orchestrator.registerTask('hold', hold.handler);
    await stage.killingLeader(() =>
      orchestrator.createWorkflow({ name: 'Held', steps: [{ action: 'hold' }] }),
    );
    await eventually(() => {
      const { healthy, components } = orchestrator.getStatus();
      return (
        healthy &&
        components.taskScheduler.runningTasks === 1 &&
        components.componentCoordinator.connectedComponents === 2
      );
    });
    const { status } = await stage.run({ orchestrator });
    hold.release();
    assert.ok(status.uptime > 0);
    await stage.expectLines(
      `System Status:\n- Initialized: true\n- Healthy: true\n- Uptime: ${status.uptime}ms\n` +
        '- Active Workflows: 1\n- Running Tasks: 1\n- Connected Components: 2\n',
    );
  });

  listing('health-check-events.js', async (stage) => {
    const orchestrator = await stage.start(new SystemOrchestrator({ healthCheckInterval: 100 }));
    await stage.run({ orchestrator });
    const hasPassed = () => stage.lines.at(-1) === '✅ System health check passed';
    await eventually(hasPassed);
    await stage.killLeader();
    await eventually(() =>
      stage.lines.some(
        (line) => line.startsWith('❌ Health check failed: ') && line.includes(stage.leader.id),
      ),
    );
    await eventually(hasPassed);
  });

  listing('pre-configured-orchestrators.js', async (stage) => {
    const { devOrchestrator, prodOrchestrator, testOrchestrator } = await stage.run();
    const before = await cluster.client.request('GET', '/cluster/config');
    assertHas(devOrchestrator.config, { maxConcurrentWorkflows: 5, enableErrorRecovery: false });
    assertHas(prodOrchestrator.config, { maxConcurrentWorkflows: 50, maxConcurrentTasks: 200 });
    assertHas(testOrchestrator.config, { enablePersistence: false, enableMonitoring: false });

    const all = await Promise.all(
      [devOrchestrator, prodOrchestrator, testOrchestrator].map((one) => stage.start(one)),
    );
    prodOrchestrator.registerTask('explode', explode);
    const retries = async (orchestrator) => {
      const id = await orchestrator.scheduleTask({ name: 'Doomed', type: 'explode' }, { retryDelay: 0 });
      return (await orchestrator.waitForTask(id)).retryCount;
    };
    assert.deepEqual(await stage.killingLeader(() => Promise.all(all.map(retries))), [0, 2, 0]);
    assert.equal(stage.warnings.filter((text) => text.includes('the cluster keeps its settings')).length, 3);
    assert.deepEqual(await cluster.client.request('GET', '/cluster/config'), before);
  });

  listing('basic-configuration.js', async (stage) => {
    const { config } = await stage.run();
    await cluster.client.request('PUT', '/cluster/config', {
      body: { maxConcurrentTasks: 7, retryDelay: 7 },
    });
    const orchestrator = await stage.start(new SystemOrchestrator(config));
    await stage.killingLeader(() => orchestrator.configureCluster());
    assertHas(await cluster.client.request('GET', '/cluster/config'), config);
    assert.match(
      stage.warnings.join(),
      /^orc: the cluster keeps its settings: maxConcurrentTasks is 7, not 50\./,
    );
  });

  listing('advanced-configuration.js', async (stage) => {
    const { advancedConfig } = await stage.run();
    const orchestrator = await stage.start(new SystemOrchestrator(advancedConfig));
    await stage.killingLeader(() => orchestrator.configureCluster());
    const { workflow, components } = advancedConfig;
    assertHas(await cluster.client.request('GET', '/cluster/config'), { workflow, components });
    assert.equal(orchestrator.getStatus().components.stateManager.backupEnabled, true);
    assert.match(
      stage.warnings.join(),
      /^orc: the cluster keeps its settings: state.enableBackup is false, not true\./,
    );
    assert.equal(
      stage.warnings.filter((text) => text.includes('no effect: tasks.schedulingInterval')).length,
      1,
    );
  });

  listing('examples.sh', async (stage) => {
    const examples = run('sh', [join(LISTINGS, 'examples.sh')]);
    examples.child.stdout.once('data', () => process.kill(stage.leader.pid, 'SIGKILL'));
    const { stdout, stderr } = await examples;
    assert.equal(stderr, '');
    assert.equal(stdout.match(/^## /gm).length, 6);
    for (const line of [
      'The text has 6 words',
      'After 2 epochs, the deployment is skipped\nAfter 10 epochs, the deployment is completed',
      'Reply: HELLO\nDurable message: login',
      'example.workers is now 10\nVersions: 10,20,10',
      'Recovered from: the service is busy',
      'Sum of 20 squares: 2870',
    ]) {
      assert.ok(stdout.includes(`\n${line}\n`), `${line} is in ${stdout}`);
    }
  });

  it('has a test for every listing', () => {
    assert.deepEqual(
      [...untested],
      ['integration-tests.sh', 'unit-tests.sh'],
      'these are in commands.test.js',
    );
  });
});
