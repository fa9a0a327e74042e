// Each test is named after a mistake that an implementation of the JavaScript orchestrator API can make.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TaskError } from '../../../src/orchestrator/index.js';
import { useCluster } from '../../support/cluster.js';
import { BOUNDED, eventually, holding, record } from '../../support/waiting.js';

const ECHO = { name: 'Echo', type: 'task' };

describe('an orchestrator', BOUNDED, () => {
  const cluster = useCluster(1, '--set', 'cluster.state.maxVersions=3');

  async function runWorkflow(orchestrator, steps) {
    return orchestrator.waitForWorkflow(await orchestrator.createWorkflow({ name: 'Test', steps }));
  }

  it('a task with an unfinished dependency does not hang the process', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const hold = holding();
    orchestrator.registerTask('hold', hold.handler);
    const first = await orchestrator.scheduleTask({ name: 'First', type: 'hold' });
    const second = await orchestrator.scheduleTask({ name: 'Second', dependencies: [first] });
    assert.deepEqual(
      (await orchestrator.taskScheduler.getTasksByState('blocked')).map(({ id }) => id),
      [second],
    );
    hold.release();
    assert.equal((await orchestrator.waitForTask(second)).state, 'completed');
  });

  it('a cancelled or unknown dependency does not block for ever', async (t) => {
    const { taskScheduler } = await cluster.orchestrator(t);
    const first = await taskScheduler.scheduleTask({ name: 'First', type: 'not-offered' });
    const second = await taskScheduler.scheduleTask({ name: 'Second', dependencies: [first] });
    await taskScheduler.cancelTask(first);
    const { state, error, dependenciesMet } = await taskScheduler.waitForTask(second);
    assert.deepEqual([state, error.code, dependenciesMet], ['failed', 'DEPENDENCY_FAILED', false]);
    await assert.rejects(taskScheduler.scheduleTask({ name: 'Third', dependencies: ['unknown'] }), {
      message: /unknown/,
    });
  });

  it('a workflow starts by itself, and startWorkflow does not run it twice', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    let executions = 0;
    orchestrator.registerTask('count', () => ++executions);
    const id = await orchestrator.createWorkflow({ name: 'Once', steps: [{ action: 'count' }] });
    await orchestrator.workflowManager.startWorkflow(id);
    assert.equal((await orchestrator.waitForWorkflow(id)).result, 1);
    assert.equal(executions, 1);
  });

  it('a false condition stops later steps, and sees the results of earlier ones', async (t) => {
    const { conclusion, steps } = await runWorkflow(await cluster.orchestrator(t), [
      { name: 'Train', config: { accuracy: 0.5 } },
      { type: 'condition', condition: 'accuracy > 0.85' },
      ECHO,
    ]);
    assert.deepEqual([conclusion, steps[2].state], ['gated', 'skipped']);
  });

  it('an unknown type of step is refused at creation', async (t) => {
    await assert.rejects(runWorkflow(await cluster.orchestrator(t), [{ name: 'Odd', type: 'odd' }]), {
      code: 'VALIDATION_FAILED',
      message: /\/definition\/steps\/0\/type/,
    });
  });

  it('parallel steps, and tasks of the same tick, run at the same time', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const hold = holding();
    orchestrator.registerTask('hold', hold.handler);
    const workflow = runWorkflow(orchestrator, [
      { type: 'parallel', steps: [{ action: 'hold' }, { action: 'hold' }] },
    ]);
    await Promise.all(['a', 'b', 'c'].map((name) => orchestrator.scheduleTask({ name, type: 'hold' })));
    await eventually(() => hold.started.length === 5);
    hold.release();
    assert.equal((await workflow).state, 'completed');
  });

  it('a failing workflow is reported once, with a code, and not as recovered', async (t) => {
    const orchestrator = await cluster.orchestrator(t, { workflow: { maxRetryAttempts: 2, retryDelay: 0 } });
    let isBroken = true;
    orchestrator.registerTask('break', () => isBroken && Promise.reject(new TaskError('BROKEN', 'it broke')));
    const [failed, errors, recovered] = ['workflowFailed', 'error', 'errorRecovered'].map((name) =>
      record(orchestrator, name),
    );
    const { id, retryCount } = await runWorkflow(orchestrator, [{ action: 'break' }]);
    await orchestrator.fetchStatus();
    assert.deepEqual(
      failed.map(({ workflowId, error }) => [workflowId, error.code]),
      [[id, 'BROKEN']],
    );
    assert.deepEqual(
      errors.map(({ code }) => code),
      ['TASK_FAILED', 'WORKFLOW_FAILED'],
    );
    assert.deepEqual([retryCount, recovered], [1, []]);

    isBroken = false;
    const retried = await orchestrator.workflowManager.retryWorkflow(id);
    assert.equal((await orchestrator.waitForWorkflow(retried)).state, 'completed');
  });

  it('a pause is not a completion', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const { workflowManager } = orchestrator;
    const [completed, steps] = ['workflowCompleted', 'stepCompleted'].map((name) =>
      record(workflowManager, name),
    );
    const id = await orchestrator.createWorkflow({ name: 'Paused', steps: [{ action: 'late' }, ECHO] });
    await workflowManager.pauseWorkflow(id);
    await orchestrator.fetchStatus();
    assert.deepEqual([(await workflowManager.getWorkflowStatus(id)).state, completed], ['paused', []]);
    orchestrator.registerTask('late', () => 'late');
    await workflowManager.resumeWorkflow(id);
    await eventually(() => completed.length === 1);
    assert.deepEqual(steps[0], { workflowId: id, stepIndex: 0, step: { id: 'step_1' }, result: 'late' });
  });

  it('nested settings take effect', async (t) => {
    const orchestrator = await cluster.orchestrator(t, {
      workflow: { stepTimeout: 50, enableRetry: false },
      tasks: { taskTimeout: 50, maxRetryAttempts: 2, retryDelay: 0 },
      components: { messageTimeout: 50 },
    });
    orchestrator.registerTask('hold', holding().handler);
    const workflow = await runWorkflow(orchestrator, [{ action: 'hold' }]);
    assert.deepEqual(
      [workflow.state, workflow.error.code, workflow.retryCount],
      ['failed', 'TASK_TIMEOUT', 0],
    );
    const task = await orchestrator.waitForTask(
      await orchestrator.scheduleTask({ name: 'Slow', type: 'hold' }),
    );
    assert.deepEqual([task.state, task.error.code, task.retryCount], ['failed', 'TASK_TIMEOUT', 1]);
    await orchestrator.componentCoordinator.registerComponent('mute', {
      handlers: { request: () => new Promise(() => {}) },
    });
    await assert.rejects(orchestrator.sendMessage('mute', {}), {
      code: 'COMPONENT_TIMEOUT',
      componentId: 'mute',
    });
  });

  it('retryAttempts and retryDelay reach steps, unless `workflow` has its own', async (t) => {
    for (const [workflow, retries] of [
      [{}, 4],
      [{ maxRetryAttempts: 2 }, 1],
      [{ enableRetry: false }, 0],
    ]) {
      const orchestrator = await cluster.orchestrator(t, { retryAttempts: 5, retryDelay: 10, workflow });
      orchestrator.registerTask('break', () => assert.fail('it broke'));
      const { id, retryCount } = await runWorkflow(orchestrator, [{ action: 'break' }]);
      assert.equal(retryCount, retries);
      const { items } = await cluster.client.events.page({
        since: 0,
        limit: 500,
        types: ['task.attemptFailed'],
      });
      const pauses = items
        .filter(({ data }) => data.runId === id && data.retryAt)
        .map(({ at, data }) => Date.parse(data.retryAt) - Date.parse(at));
      assert.deepEqual(pauses, Array(retries).fill(10));
      await orchestrator.shutdown();
    }
  });

  it('a broadcast has no errors from workers that only execute tasks', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const { componentCoordinator } = orchestrator;
    orchestrator.registerTask('idle', () => {});
    await orchestrator.waitForTask(await orchestrator.scheduleTask({ name: 'Idle', type: 'idle' }));
    await componentCoordinator.registerComponent('deaf');
    await cluster
      .worker(t, { id: 'listening' })
      .task('idle', () => {})
      .onMessage('request', () => 'heard')
      .start();
    const replies = await componentCoordinator.broadcastMessage({ type: 'request' });
    assert.deepEqual(
      replies.map(({ componentId, payload, error }) => `${componentId} ${error?.code ?? payload}`).sort(),
      ['deaf NO_HANDLER', 'listening heard'],
    );
    const { messagesSent, messagesFailed } = orchestrator.getStatus().components.componentCoordinator.metrics;
    assert.deepEqual([messagesSent, messagesFailed], [2, 1]);
  });

  it('workflowTimeout ends a workflow', async (t) => {
    const orchestrator = await cluster.orchestrator(t, { workflow: { workflowTimeout: 50 } });
    const failed = record(orchestrator, 'workflowFailed');
    assert.equal((await runWorkflow(orchestrator, [{ action: 'not-offered' }])).state, 'failed');
    assert.match((await eventually(() => failed[0])).error.code, /TIME/);
  });

  it("a caller's fields cannot overwrite the id or state of a task", async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    await assert.rejects(orchestrator.scheduleTask({ name: 'a', state: 'completed' }), {
      message: /`state`/,
    });
  });

  it('subscriptions with a pattern fire, and watchers filter', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const { stateManager } = orchestrator;
    const [subscribed, watched] = [[], []];
    const subscriptionId = stateManager.subscribe('app.*', (change) => subscribed.push(change));
    stateManager.watch({
      keyPattern: /^app/g,
      condition: (now) => now > 1,
      callback: ({ key }) => watched.push(key),
    });
    const changes = record(stateManager, 'stateChanged');
    await stateManager.setState('app.a', 1);
    await stateManager.setState('app.b.c', 2);
    assert.equal(stateManager.unsubscribe(subscriptionId), true);
    await stateManager.setState('app.a', 3);
    assert.deepEqual(
      [await stateManager.deleteState('app.a'), await stateManager.deleteState('app.a')],
      [true, false],
    );
    assert.deepEqual(subscribed, [
      { key: 'app.a', oldValue: undefined, newValue: 1, version: 1, subscriptionId },
    ]);
    assert.deepEqual(watched, ['app.b.c', 'app.a']);
    assert.deepEqual(
      changes.map(({ operation }) => operation),
      ['create', 'create', 'update', 'delete'],
    );
    const { stateCount, subscriptions, watchers } = orchestrator.getStatus().components.stateManager;
    assert.deepEqual([stateCount, subscriptions, watchers], [1, 0, 1]);
  });

  it('versions do not repeat after the cap, and falsy values stay', async (t) => {
    const { stateManager } = await cluster.orchestrator(t);
    for (const value of ['a', null, 0, '', false]) {
      await stateManager.setState('falsy', value);
      assert.equal(stateManager.getState('falsy', { defaultValue: 'default' }), value);
    }
    assert.deepEqual(
      stateManager.getStateVersions('falsy').map(({ version }) => version),
      [3, 4, 5],
    );
    assert.equal(stateManager.getState('falsy', { version: 3 }), 0);
    assert.equal(stateManager.getState('missing'), null);
  });

  it('a snapshot can be restored, and newer keys vanish', async (t) => {
    const { stateManager } = await cluster.orchestrator(t);
    await stateManager.setState('saved.old', { list: [1] });
    const id = await stateManager.createSnapshot();
    await stateManager.deleteState('saved.old');
    await stateManager.setState('saved.new', 2);
    await stateManager.restoreSnapshot(id);
    assert.deepEqual(stateManager.getStateKeys('saved.*'), ['saved.old']);
    stateManager.getState('saved.old').list.push('only in the copy');
    assert.deepEqual(stateManager.getState('saved.old'), { list: [1] });
  });

  it('durable messages wait for a component that is offline', async (t) => {
    const first = await cluster.orchestrator(t);
    await first.componentCoordinator.registerComponent('mailbox');
    await first.shutdown();
    const orchestrator = await cluster.orchestrator(t);
    for (const payload of [1, 2])
      await orchestrator.sendMessage('mailbox', { type: 'mail', payload }, { durable: true });
    const received = [];
    await orchestrator.componentCoordinator.registerComponent('mailbox', {
      handlers: { mail: ({ payload }) => received.push(payload) },
    });
    await eventually(() => received.length === 2);
    assert.deepEqual(received, [1, 2]);
  });

  it('a message without a handler is not dropped silently', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    await orchestrator.componentCoordinator.registerComponent('bare');
    await assert.rejects(orchestrator.sendMessage('bare', { question: 1 }), { code: 'NO_HANDLER' });
    assert.equal((await orchestrator.sendMessage('bare', { type: 'process' })).success, true);
    assert.match(orchestrator.warnings.join(), /bare has no handler for process/);
    assert.equal((await orchestrator.sendMessage('bare', { type: 'status' })).state, 'connected');
    orchestrator.componentCoordinator.registerMessageHandler('request', ({ payload }) => payload);
    assert.deepEqual(await orchestrator.sendMessage('bare', { question: 1 }), { question: 1 });
  });

  it('componentConnected and componentDisconnected are emitted', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    const names = [
      'componentRegistered',
      'componentConnected',
      'componentDisconnected',
      'componentUnregistered',
    ];
    const seen = [];
    for (const name of names)
      orchestrator.on(name, ({ componentId }) => componentId === 'brief' && seen.push(name));
    await orchestrator.componentCoordinator.registerComponent('brief');
    await orchestrator.componentCoordinator.unregisterComponent('brief');
    assert.deepEqual(seen, names);
  });

  it('a component that another process takes over is reported, and can be taken back', async (t) => {
    const [first, second] = await Promise.all([cluster.orchestrator(t), cluster.orchestrator(t)]);
    const errors = record(first, 'componentError');
    await first.componentCoordinator.registerComponent('twin');
    await second.componentCoordinator.registerComponent('twin');
    assert.equal((await eventually(() => errors[0])).error.code, 'SUPERSEDED');
    await first.componentCoordinator.registerComponent('twin', { handlers: { request: () => 'first' } });
    assert.equal(await second.sendMessage('twin', {}), 'first');
  });

  it('the events of a task follow its id, and executeTask can do the work', async (t) => {
    const orchestrator = await cluster.orchestrator(t);
    orchestrator.registerTask('double');
    orchestrator.taskScheduler.on('executeTask', ({ task, callback }) => callback(null, task.payload * 2));
    const scheduled = record(orchestrator, 'taskScheduled');
    const numbers = Array.from({ length: 100 }, (_, number) => number);
    const results = numbers.map(async (payload) => {
      const id = await orchestrator.scheduleTask({ name: 'Double', type: 'double', payload });
      assert.ok(scheduled.every(({ taskId }) => taskId !== id));
      return new Promise((resolve) => {
        orchestrator.on(
          'taskCompleted',
          ({ taskId, task, result }) => taskId === id && resolve(result - task.payload),
        );
      });
    });
    assert.deepEqual(await Promise.all(results), numbers);
  });
});
