import { expect, test } from 'vitest';
import { TaskError } from '../../client/js/src/orchestrator/index.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { panelOf, rowOf, submit } from './support/steps';
import { newWorker, untilStopped } from './support/workers';

const dashboard = useDashboard(1);

const get = (path: string) => dashboard.call('GET', path);
const idsOfComponents = async () => (await get('/components')).items.map(({ id }) => id);
const sendDurable = (id: string, type: string, payload?: unknown) =>
  dashboard.call('POST', `/components/${id}/messages`, { type, payload, durable: true });

/** Schedules a task with one attempt, and waits until it has the given status. Returns its id. */
async function schedule(name: string, action: string, status: string): Promise<string> {
  const { taskId } = await dashboard.call('POST', '/tasks', { name, action, retry: { limit: 1 } });
  await expect.poll(async () => (await get(`/tasks/${taskId}`)).status).toBe(status);
  return taskId;
}

test('a worker shows its load, its fail rate and its tasks', async () => {
  await newWorker(dashboard, {
    id: 'gpu-1',
    slots: 4,
    version: '2.3.0',
    labels: { host: 'rack-7', gpu: 'a100' },
  })
    .task('train_model', untilStopped)
    .task('evaluate', ({ name }) => {
      if (name.endsWith('v4')) throw new TaskError('NO_DATA', 'shard 7 is missing');
    })
    .start();
  await newWorker(dashboard, { id: 'mail-1', version: '1.8.2', labels: { host: 'rack-2' } })
    .task('send_invoice', () => null)
    .start();
  await newWorker(dashboard, { id: 'listener', slots: 0 }).start();
  for (const version of [1, 2, 3]) await schedule(`Evaluate v${version}`, 'evaluate', 'completed');
  await schedule('Evaluate v4', 'evaluate', 'failed');
  await schedule('Train the ranker', 'train_model', 'running');

  const page = await dashboard.open('workers');
  const row = rowOf(page, 'gpu-1');
  await row.getByText('25% of 4 attempts').waitFor();
  await row.locator('time').waitFor();
  expect(await row.textContent()).toMatch(/Connected.*1 of 4.*train_model.*host: rack-7.*2\.3\.0/);
  expect(await rowOf(page, 'listener').count()).toBe(0);
  await expectAccessible(page, 'workers');
  await page.getByRole('searchbox').fill('RACK-7');
  await page.waitForURL(/q=RACK-7/);
  await page.reload();
  await expect.poll(() => page.locator('[data-row] a').allTextContents()).toEqual(['gpu-1']);

  await row.getByRole('link').click();
  await page.getByRole('table', { name: 'Ended tasks' }).getByText('Evaluate v4').waitFor();
  const running = page.getByRole('table', { name: 'Running tasks' });
  await running.waitFor();
  await expectAccessible(page, 'worker');
  await running.getByRole('link', { name: 'Train the ranker' }).click();
  await page.getByRole('heading', { name: 'Train the ranker' }).waitFor();
});

test('a drained worker keeps its task, an evicted one loses it, and a deregistered one is gone', async () => {
  await newWorker(dashboard, { id: 'old' }).task('index', untilStopped).start();
  const task = await schedule('Index', 'index', 'running');
  await newWorker(dashboard, { id: 'new' })
    .task('index', () => null)
    .start();
  const page = await dashboard.open('workers/old');
  await page.getByTestId('drain').click();
  await page.getByLabel('Deadline').fill('soon');
  await page.getByTestId('submit').click();
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await page.getByLabel('Deadline').fill('1h');
  await submit(page, 'old receives no more tasks');
  await page.getByTestId('page-status').getByText('Draining').waitFor();
  expect(await get('/components/old')).toMatchObject({ status: 'draining', running: 1 });

  await page.getByTestId('evict').click();
  await page.getByText('It loses 1 running task').waitFor();
  await page.getByTestId('submit').click();
  await expect
    .poll(() => get(`/tasks/${task}`))
    .toMatchObject({
      status: 'completed',
      history: [{ component: 'old', lost: true }, { component: 'new' }],
    });
  await page.getByTestId('page-status').getByText('Disconnected').waitFor();
  expect(await page.getByTestId('drain').getAttribute('title')).toBe('The worker is not connected');

  await page.getByTestId('deregister').click();
  await submit(page, 'Deregistered old');
  await rowOf(page, 'new').waitFor();
  expect(await idsOfComponents()).not.toContain('old');
});

test('a message shows its reply and its time, and a broadcast each reply or error', async () => {
  const options = { slots: 0, type: 'service' };
  await newWorker(dashboard, { id: 'search', ...options })
    .onMessage('reload', ({ payload }) => ({ loaded: payload.model }))
    .start();
  await newWorker(dashboard, { id: 'billing', ...options })
    .onMessage('reload', () => {
      throw new TaskError('BUSY', 'the month is being closed');
    })
    .start();
  const page = await dashboard.open('components?component=search');
  const dialog = page.getByRole('dialog');
  const send = async (button: string) => {
    await page.getByTestId(button).click();
    await dialog.getByLabel('Type').fill('reload');
    await dialog.getByRole('textbox', { name: /^Payload/ }).fill('{"model": "v2"}');
    await page.getByTestId('submit').click();
  };
  await send('send-message');
  await dialog.getByText(/1 reply and 0 errors in [\d.]+ m?s/).waitFor();
  await dialog.getByText('"loaded": "v2"').waitFor();
  await page.keyboard.press('Escape');

  await send('broadcast');
  const replyOf = (id: string) => dialog.getByRole('listitem').filter({ hasText: id }).textContent();
  expect(await replyOf('search')).toContain('"loaded": "v2"');
  expect(await replyOf('billing')).toContain('BUSY the month is being closed');
  await expectAccessible(page, 'components-broadcast');
});

test('durable messages wait in the queue, die with their component, and are requeued or dropped', async () => {
  const registration = {
    name: 'Mailer',
    type: 'service',
    version: '1.4.0',
    capabilities: ['email'],
    slots: 0,
  };
  await dashboard.call('PUT', '/components/mailer', registration);
  await newWorker(dashboard, { id: 'search', type: 'service', slots: 0 }).start();
  for (const type of ['receipt', 'reminder', 'survey']) await sendDurable('mailer', type, { order: 1042 });
  const page = await dashboard.open('components');
  const panel = panelOf(page, 'Component');
  await page.getByRole('link', { name: 'Mailer' }).click();
  await page.getByTestId('send-message').click();
  expect(await page.getByLabel('Durable').isChecked()).toBe(true);
  await page.getByRole('dialog').getByLabel('Type').fill('welcome');
  await submit(page, 'Queued the message for mailer');
  await panel.getByText('welcome').waitFor();
  await rowOf(page, 'Mailer').getByText('4 of 1,000').waitFor();
  await expectAccessible(page, 'components');

  await page.getByTestId('deregister').click();
  await page.getByText('receives its 4 queued messages').waitFor();
  await submit(page, 'Deregistered mailer');
  expect(await idsOfComponents()).not.toContain('mailer');
  await page.getByRole('link', { name: 'Dead messages' }).click();
  await page.getByRole('button', { name: 'Drop survey' }).click();
  await submit(page, 'Dropped 1 message');
  await page.getByRole('button', { name: 'Drop survey' }).waitFor({ state: 'detached' });
  await expectAccessible(page, 'components-dead');

  const received: string[] = [];
  await newWorker(dashboard, { id: 'mailer', slots: 0 })
    .onMessage('*', ({ type }) => received.push(type))
    .start();
  await page.goto(new URL('?component=mailer&part=dead', page.url()).href);
  await panel.getByRole('button', { name: 'Requeue reminder' }).click();
  await expect.poll(() => received).toEqual(['reminder']);
  await panel.getByTestId('requeue-all').click();
  await submit(page, 'Requeued 2 messages');
  await expect.poll(() => received.toSorted()).toEqual(['receipt', 'reminder', 'welcome']);
  expect((await get('/messages/dead')).items).toEqual([]);

  await panel.getByRole('link', { name: 'Message log' }).click();
  await page.reload();
  await rowOf(page, 'Acknowledged').getByText('welcome').waitFor();
});

test('a durable broadcast reaches components that are not connected, and all dead messages are dropped', async () => {
  await dashboard.call('PUT', '/components/away', {});
  const page = await dashboard.open('components');
  await page.getByTestId('broadcast').click();
  await page.getByLabel('Durable').check();
  await submit(page, `Queued the message for ${(await idsOfComponents()).length} components`);
  expect((await get('/components/away/messages')).items).toMatchObject([{ type: 'ping' }]);
  await dashboard.call('DELETE', '/components/away');
  await page.getByRole('link', { name: 'Dead messages' }).click();
  await page.getByTestId('drop-all').click();
  await submit(page, 'Dropped 1 message');
  expect((await get('/messages/dead')).items).toEqual([]);
});

test('the texts of a component stay text, also on a phone', async () => {
  const texts = { name: MARKUP, type: MARKUP, version: MARKUP, labels: { note: MARKUP } };
  await dashboard.call('PUT', '/components/markup', { ...texts, capabilities: [MARKUP] });
  await sendDurable('markup', MARKUP, MARKUP);
  const page = await dashboard.open('components?component=markup', PHONE);
  await panelOf(page, 'Component').getByRole('listitem').getByText(MARKUP).first().waitFor();
  await expectMarkupAsText(page);
  await expectAccessible(page, 'component-phone');
  await page.getByRole('link', { name: 'Message log' }).click();
  await page.getByRole('table', { name: 'Message log' }).getByText(MARKUP).waitFor();
  await page.getByRole('link', { name: 'Show its tasks' }).click();
  await page.getByText('Slots used').waitFor();
  await expectMarkupAsText(page);
  await expectAccessible(page, 'worker-phone');
});
