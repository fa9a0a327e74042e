// Runs in the browser, and posts what it has seen to the server of the page.

import { defineFunction, SystemOrchestrator, TaskError } from '../../src/orchestrator/index.js';

async function exercise(url) {
  const orchestrator = new SystemOrchestrator({ url });
  const { stateManager, componentCoordinator } = orchestrator;
  const next = (name) => new Promise((resolve) => orchestrator.once(name, resolve));
  orchestrator.registerTask('page.double', ({ payload }, { attempt, log }) => {
    if (attempt === 1) throw new TaskError('FIRST', 'not yet', { retryAfter: 0 });
    log('doubling');
    return payload * 2;
  });
  await orchestrator.initialize();
  const { client } = orchestrator;

  const completed = next('taskCompleted');
  const id = await orchestrator.scheduleTask({ name: 'Double', type: 'page.double', payload: 21 });
  const { result } = await completed;
  const log = (await client.request('GET', `/tasks/${id}/logs`)).items.map(({ text }) => text);

  const aborted = new Promise((resolve) => {
    orchestrator.registerTask('page.wait', async (task, { signal }) => {
      signal.onabort = () => resolve(signal.reason.code);
      await orchestrator.taskScheduler.cancelTask(task.id);
      await aborted;
    });
  });
  const waiting = await orchestrator.scheduleTask({ name: 'Wait', type: 'page.wait' });
  const cancel = [await aborted, (await orchestrator.waitForTask(waiting)).state];

  let stepCount = 0;
  const durable = defineFunction('page.function', async (_, flow) => {
    await flow.step('count', () => ++stepCount, ['é']);
    await flow.sleep('nap', 100);
    return { stepCount };
  });
  orchestrator.registerTask(durable.name, durable.handler);
  const { outputs } = await client.runs.wait(await client.runs.start(durable.definition));

  await componentCoordinator.registerComponent('page', { handlers: { '*': ({ payload }) => `${payload}!` } });
  const reply = await orchestrator.sendMessage('page', { type: 'shout', payload: 'hi' });
  const delivered = next('messageToComponent');
  await orchestrator.sendMessage('page', { type: 'mail', payload: 'kept' }, { durable: true });
  const mail = (await delivered).message.payload;

  await stateManager.setState('page.key', 'é');
  const value = stateManager.getState('page.key');
  const conflict = await stateManager.setState('page.key', 2, { ifAbsent: true }).catch(({ code }) => code);
  await stateManager.deleteState('page.key');
  await orchestrator.shutdown();
  const queued = (await client.request('GET', '/components/page/messages')).items;
  return { result, log, cancel, outputs, reply, mail, queued, value, conflict };
}

exercise(new URLSearchParams(location.search).get('url'))
  .catch((error) => ({ failure: error.stack }))
  .then((report) => fetch('/report', { method: 'POST', body: JSON.stringify(report) }));
