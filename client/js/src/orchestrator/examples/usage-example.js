// Six examples of SystemOrchestrator. They use the cluster at ORC_ADDR, or else start a temporary one.
// Outside this repository, import from 'orc-client'.

import { on } from 'node:events';
import { SystemOrchestrator, TaskError, TaskPriority } from '../index.js';

async function basicUsage(orchestrator) {
  orchestrator.registerTask('example.count_words', ({ payload }) => payload.text.split(' ').length);
  const id = await orchestrator.scheduleTask({
    name: 'Count words',
    type: 'example.count_words',
    priority: TaskPriority.HIGH,
    payload: { text: 'to be or not to be' },
  });
  console.log(`The text has ${(await orchestrator.waitForTask(id)).result} words`);
}

async function workflows(orchestrator) {
  orchestrator.registerTask('example.train', ({ payload }, { log }) => {
    log(`training for ${payload.epochs} epochs`);
    return { accuracy: payload.epochs > 5 ? 0.93 : 0.6 };
  });
  orchestrator.registerTask('example.deploy', () => 'deployed');

  for (const epochs of [2, 10]) {
    const id = await orchestrator.createWorkflow({
      name: 'Train and deploy',
      steps: [
        { name: 'Train', type: 'task', config: { action: 'example.train', epochs } },
        { name: 'Validate', type: 'condition', condition: 'accuracy > 0.85' },
        { name: 'Deploy', type: 'task', config: { action: 'example.deploy' } },
      ],
    });
    const { steps } = await orchestrator.waitForWorkflow(id);
    console.log(`After ${epochs} epochs, the deployment is ${steps.at(-1).state}`);
  }
}

async function components(orchestrator) {
  const { componentCoordinator } = orchestrator;
  let onAudit;
  const audited = new Promise((resolve) => {
    onAudit = resolve;
  });
  await componentCoordinator.registerComponent('example-text', {
    name: 'Text service',
    handlers: {
      shout: ({ payload }) => payload.toUpperCase(),
      audit: ({ payload }) => onAudit(payload),
    },
  });

  console.log(
    `Reply: ${await orchestrator.sendMessage('example-text', { type: 'shout', payload: 'hello' })}`,
  );
  await orchestrator.sendMessage('example-text', { type: 'audit', payload: 'login' }, { durable: true });
  console.log(`Durable message: ${await audited}`);
  await componentCoordinator.unregisterComponent('example-text');
}

async function state({ stateManager }) {
  const subscription = stateManager.subscribe('example.*', ({ key, newValue }) => {
    console.log(`${key} is now ${newValue}`);
  });
  const first = await stateManager.setState('example.workers', 10);
  await stateManager.setState('example.workers', 20);
  await stateManager.restoreStateVersion('example.workers', first.version);
  stateManager.unsubscribe(subscription);
  console.log(`Versions: ${stateManager.getStateVersions('example.workers').map(({ value }) => value)}`);
  await stateManager.deleteState('example.workers');
}

async function errorRecovery(orchestrator) {
  orchestrator.registerTask('example.flaky', (_task, { attempt }) => {
    if (attempt < 3) throw new TaskError('SERVICE_BUSY', 'the service is busy');
    return 'done';
  });
  // The event may arrive before the task's id, so listen first.
  const recoveries = on(orchestrator, 'errorRecovered');
  const id = await orchestrator.scheduleTask(
    { name: 'Call a flaky service', type: 'example.flaky' },
    { maxRetries: 2, retryDelay: 50 },
  );
  for await (const [error] of recoveries) {
    if (error.taskId !== id) continue;
    console.log(`Recovered from: ${error.message}`);
    return;
  }
}

async function monitoring(orchestrator) {
  orchestrator.registerTask('example.square', ({ payload }) => payload ** 2);
  const numbers = Array.from({ length: 20 }, (_, index) => index + 1);
  const squares = await Promise.all(
    numbers.map(async (payload) => {
      const id = await orchestrator.scheduleTask({ name: 'Square', type: 'example.square', payload });
      return (await orchestrator.waitForTask(id)).result;
    }),
  );
  console.log(`Sum of ${squares.length} squares: ${squares.reduce((sum, square) => sum + square)}`);

  const { healthy, components } = await orchestrator.fetchStatus();
  const { completed, averageExecutionTime } = components.taskScheduler.metrics;
  console.log(
    `Healthy: ${healthy}; ${completed} tasks took ${Math.round(averageExecutionTime)} ms on average`,
  );
}

const examples = {
  'Basic usage': basicUsage,
  Workflows: workflows,
  'Component communication': components,
  'State management': state,
  'Error handling and recovery': errorRecovery,
  'Performance monitoring': monitoring,
};

const orchestrator = new SystemOrchestrator();
await orchestrator.initialize();
try {
  for (const [title, example] of Object.entries(examples)) {
    console.log(`\n## ${title}`);
    await example(orchestrator);
  }
} finally {
  await orchestrator.shutdown();
}
