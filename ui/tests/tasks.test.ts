import type { Page } from 'playwright-core';
import { expect, test } from 'vitest';
import { TaskError } from '../../client/js/src/orchestrator/index.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { panelOf, rowOf, submit } from './support/steps';
import { newWorker, untilStopped } from './support/workers';

const dashboard = useDashboard(1);

const taskOf = (id: string) => dashboard.call('GET', `/tasks/${id}`);
const selectedId = (page: Page) => new URL(page.url()).searchParams.get('task') as string;
const deadOf = async (action: string) => (await dashboard.call('GET', `/tasks/dead?action=${action}`)).items;

/** Schedules a task, and waits until it has the given status. Returns its id. */
async function schedule(task: object, status?: string): Promise<string> {
  const { taskId } = await dashboard.call('POST', '/tasks', task);
  if (status) await expect.poll(async () => (await taskOf(taskId)).status).toBe(status);
  return taskId;
}

/** Schedules tasks that no worker takes in time, and waits until all are dead letters. */
async function scheduleDead(action: string, count: number, payload?: string): Promise<void> {
  const task = (_: unknown, index: number) => ({
    name: `${action} ${index}`,
    action,
    payload,
    queueTimeout: 1,
  });
  const deadCount = async () => (await dashboard.call('GET', '/status')).components.taskScheduler.deadTasks;
  const before = await deadCount();
  await dashboard.call('POST', '/tasks', Array.from({ length: count }, task));
  await expect.poll(deadCount).toBe(before + count);
}

test('the list and the panel say what tasks wait for, and why a task failed', async () => {
  await newWorker(dashboard, { id: 'gpu-1', slots: 2 })
    .task('resize_image', ({ payload }) => ({ width: payload.width / 2 }))
    .task('train_model', untilStopped)
    .task('send_invoice', (_, { log }) => {
      log('connecting to the mail server');
      throw new TaskError('SMTP_REFUSED', 'the mail server refused the recipient');
    })
    .start();
  const resize = { name: 'Resize the banner', action: 'resize_image', payload: { width: 1200 } };
  await schedule(resize, 'completed');
  const invoice = { action: 'send_invoice', payload: { invoice: 1042 }, retry: { limit: 2, delay: 10 } };
  await schedule({ name: 'Send invoice 1042', ...invoice }, 'failed');
  const training = await schedule(
    { name: 'Train the ranker', action: 'train_model', priority: 3 },
    'running',
  );
  await schedule({ name: 'Publish the ranker', action: 'publish', dependencies: [training] });
  await schedule({ name: 'Nightly report', action: 'report', runAt: '8h', priority: 1 });
  await dashboard.run({ definition: { name: 'Release', steps: [{ name: 'Build', action: 'build' }] } });

  const page = await dashboard.open('tasks');
  await rowOf(page, 'Build').getByText('No worker').waitFor();
  expect(await rowOf(page, 'Train the ranker').textContent()).toMatch(/Running.*train_model.*High.*gpu-1/);
  expect(await rowOf(page, 'Publish').textContent()).toMatch(/Blocked.*Depends on 1 task/);
  expect(await rowOf(page, 'Nightly').textContent()).toMatch(/Starts in [78] h/);
  await expectAccessible(page, 'tasks');

  const panel = panelOf(page, 'Task');
  await page.getByRole('link', { name: 'Resize the banner' }).click();
  expect(await panel.getByRole('group', { name: 'Payload' }).textContent()).toContain('"width": 1200');
  expect(await panel.getByRole('group', { name: 'Output' }).textContent()).toContain('"width": 600');
  await page.getByRole('link', { name: 'Publish the ranker' }).click();
  await panel.getByRole('link', { name: training }).click();
  await panel.getByRole('heading', { name: 'Train the ranker' }).waitFor();
  await page.getByRole('link', { name: 'Send invoice' }).click();
  await panel.getByTestId('explanation').getByText('the mail server refused').waitFor();
  await expectAccessible(page, 'task');
  await panel.getByRole('link', { name: 'Attempts' }).click();
  await panel.getByText('Attempt 2').waitFor();
  expect(await panel.getByRole('listitem').allTextContents()).toEqual([
    expect.stringMatching(/Attempt 1.*Failed.*gpu-1.*SMTP_REFUSED/),
    expect.stringMatching(/Attempt 2.*Failed.*gpu-1.*SMTP_REFUSED/),
  ]);
  await panel.getByRole('link', { name: 'Log', exact: true }).click();
  await panel.getByText('connecting to the mail server').first().waitFor();
  await page.keyboard.press('Escape');
  await panel.waitFor({ state: 'detached' });
});

test('a task is scheduled, given another priority and cancelled', async () => {
  const first = await schedule({ name: 'Export', action: 'export' });
  const page = await dashboard.open('tasks');
  await page.getByTestId('schedule-task').click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel(/^Action/).fill('archive');
  await dialog.getByLabel('Name').fill('Archive March');
  await dialog.getByLabel('Priority').selectOption('High');
  await dialog.getByLabel('Dependencies').fill(first);
  await dialog.getByLabel('Payload').fill('{"month": ');
  await page.getByTestId('submit').click();
  await dialog.getByText('The payload is not JSON').waitFor();
  await dialog.getByLabel('Payload').fill('{"month": 3}');
  await expectAccessible(page, 'task-schedule');
  await submit(page, 'Scheduled Archive March');
  const id = selectedId(page);
  const expected = { action: 'archive', priority: 3, payload: { month: 3 }, dependencies: [first] };
  expect(await taskOf(id)).toMatchObject(expected);
  expect(await page.getByTestId('retry-task').getAttribute('title')).toContain('dead-letter list');

  await page.getByTestId('change-priority').click();
  await dialog.getByLabel('Priority').selectOption('Urgent');
  await submit(page, 'Changed the priority');
  expect((await taskOf(id)).priority).toBe(5);
  await page.getByRole('button', { name: 'Undo' }).click();
  await expect.poll(async () => (await taskOf(id)).priority).toBe(3);

  await page.getByTestId('cancel-task').click();
  await dialog.getByLabel('Reason').fill('wrong month');
  await submit(page, 'Cancelled the task');
  expect(await taskOf(id)).toMatchObject({ status: 'cancelled', error: { message: 'wrong month' } });
  await expect.poll(() => page.getByTestId('cancel-task').getAttribute('title')).toBe('The task has ended');
});

test('the task of a step cannot be cancelled alone, and leads to its run after it has ended', async () => {
  const run = await dashboard.run({ definition: { name: 'Docs', steps: [{ action: 'render' }] } });
  const page = await dashboard.open('tasks?action=render');
  await rowOf(page, 'render').getByRole('link').first().click();
  expect(await page.getByTestId('cancel-task').getAttribute('title')).toContain('cancel its run');
  await newWorker(dashboard, {})
    .task('render', () => null)
    .start();
  expect(await page.getByRole('link', { name: 'Its run' }).getAttribute('href')).toBe(`/ui/runs/${run}`);
});

test('a link keeps the filters, the page and the panel', async () => {
  const task = (_: unknown, index: number) => ({ name: `Page ${index}`, action: 'crawl' });
  await dashboard.call('POST', '/tasks', Array.from({ length: 52 }, task));
  const page = await dashboard.open('tasks');
  await page.getByRole('searchbox', { name: 'Action' }).fill('crawl');
  await page.waitForURL(/action=crawl/);
  await page.getByLabel('Status').selectOption('Queued');
  await page.getByLabel('Order').selectOption('Oldest first');
  await page.getByRole('link', { name: 'Next page' }).click();
  await page.getByRole('link', { name: 'Page 51' }).click();
  await page.reload();
  await panelOf(page, 'Task').getByRole('heading', { name: 'Page 51' }).waitFor();
  await expect.poll(() => page.locator('[data-row] a').allTextContents()).toEqual(['Page 50', 'Page 51']);
  expect(await page.getByLabel('Status').inputValue()).toBe('queued');
});

test('a new task does not move the rows while the pointer aims at one', async () => {
  const first = await schedule({ name: 'First', action: 'aim' });
  const page = await dashboard.open('tasks?action=aim');
  const row = rowOf(page, 'First');
  await row.waitFor();
  // Rows are released soon after the pointer stops, so it must keep moving however slow the machine is.
  await row.evaluate((element) => {
    const move = () => element.dispatchEvent(new PointerEvent('pointermove', { bubbles: true }));
    move();
    element.dataset.timer = String(setInterval(move, 50));
  });
  await schedule({ name: 'Second', action: 'aim' });
  await dashboard.call('PATCH', `/tasks/${first}`, { priority: 'URGENT' });
  await row.getByText('Urgent').waitFor();
  expect(await page.locator('[data-row]').count()).toBe(1);
  await row.evaluate((element) => clearInterval(Number(element.dataset.timer)));
  await rowOf(page, 'Second').waitFor();
});

test('the backlog shows limits, and pauses and resumes an action', async () => {
  await dashboard.call('PUT', '/actions/transcode/limit', { limit: 10, per: '1m' });
  const id = await schedule({ name: 'Transcode', action: 'transcode' });
  const page = await dashboard.open('tasks?tab=backlog');
  const row = rowOf(page, 'transcode');
  await row.getByText('10 per 1 min').waitFor();
  await row.getByText('No free slot').waitFor();
  await row.getByTestId('pause-action').click();
  await row.getByText('Paused').waitFor();
  await newWorker(dashboard, { slots: 7 })
    .task('transcode', () => null)
    .start();
  await row.getByRole('cell', { name: '7', exact: true }).waitFor();
  expect(await taskOf(id)).toMatchObject({ status: 'queued', waitingFor: { reason: 'pause' } });
  await expectAccessible(page, 'tasks-backlog');
  await row.getByTestId('resume-action').click();
  await expect.poll(async () => (await taskOf(id)).status).toBe('completed');
});

test('dead letters are retried, requeued and dropped, one or all of an action', async () => {
  await scheduleDead('thumbnail', 1);
  await scheduleDead('ocr', 5);
  const page = await dashboard.open('tasks?tab=dead');
  await rowOf(page, 'ocr 4').getByText('QUEUE_TIMEOUT').waitFor();
  await expectAccessible(page, 'tasks-dead');
  const idOf = async (name: string) => (await deadOf('ocr')).find((task) => task.name === name).id;
  const deadIds = async () => (await deadOf('ocr')).map((task) => task.id);

  const retried = await idOf('ocr 0');
  await page.getByRole('link', { name: 'ocr 0' }).click();
  await page.getByTestId('retry-task').click();
  await panelOf(page, 'Task').getByRole('link', { name: retried }).waitFor();
  expect((await taskOf(selectedId(page))).requeuedFrom).toBe(retried);
  await page.keyboard.press('Escape');

  const requeued = await idOf('ocr 1');
  await page.getByRole('button', { name: 'Requeue ocr 1' }).click();
  await page.getByText('Requeued 1 task').waitFor();
  expect(await deadIds()).not.toContain(requeued);
  // The two new tasks time out as well.
  await expect.poll(deadIds).toHaveLength(5);

  const dropped = await idOf('ocr 2');
  await page.getByRole('button', { name: 'Drop ocr 2' }).click();
  await submit(page, 'Dropped 1 dead letter');
  expect(await deadIds()).not.toContain(dropped);

  await page.getByRole('searchbox', { name: 'Action' }).fill('ocr');
  await page.waitForURL(/action=ocr/);
  await rowOf(page, 'ocr 4').waitFor();
  await page.getByTestId('drop-all').click();
  await page.getByRole('dialog', { name: 'Drop 4 dead letters of ocr' }).waitFor();
  await submit(page, 'Dropped 4 dead letters');
  await page.getByText('No dead letters of this action').waitFor();
  expect(await deadOf('thumbnail')).toHaveLength(1);
});

test('each of more than 500 dead letters is requeued once, although the new tasks fail again', async () => {
  await scheduleDead('sync', 260);
  await scheduleDead('sync', 260);
  const page = await dashboard.open('tasks?tab=dead&action=sync');
  await rowOf(page, 'sync').first().waitFor();
  await page.getByTestId('requeue-all').click();
  await page.getByRole('dialog', { name: 'Requeue 520 dead letters of sync' }).waitFor();
  await submit(page, 'Requeued 520 tasks');
  const first = await dashboard.call('GET', '/tasks?action=sync&sort=createdAt&limit=1');
  const last = await dashboard.call('GET', '/tasks?action=sync&limit=1');
  expect((await taskOf(first.items[0].id)).deadAt).toBeNull();
  expect((await taskOf(last.items[0].requeuedFrom)).requeuedFrom).toBeNull();
});

test('dead letters whose payloads exceed one request are all requeued', async () => {
  for (const _ of [1, 2]) await scheduleDead('import', 3, 'x'.repeat(200_000));
  const page = await dashboard.open('tasks?tab=dead&action=import');
  await rowOf(page, 'import 2').first().waitFor();
  await page.getByTestId('requeue-all').click();
  await submit(page, 'Requeued 6 tasks');
  expect((await dashboard.call('GET', '/tasks?action=import')).items).toHaveLength(12);
});

test('the texts of a task stay text, also on a phone', async () => {
  await newWorker(dashboard, { labels: { [MARKUP]: MARKUP } })
    .task(MARKUP, (_, { log }) => {
      log(MARKUP);
      throw new TaskError('MARKUP', MARKUP, { retryable: false });
    })
    .start();
  const id = await schedule({ name: MARKUP, action: MARKUP, payload: MARKUP }, 'failed');
  await dashboard.call('POST', `/actions/${encodeURIComponent(MARKUP)}/pause`);
  const page = await dashboard.open(`tasks?task=${id}`, PHONE);
  await panelOf(page, 'Task').getByTestId('explanation').waitFor();
  await expectAccessible(page, 'task-phone');
  for (const part of ['Details', 'Attempts', 'Log']) {
    await page.getByRole('link', { name: part, exact: true }).click();
    await panelOf(page, 'Task').locator('.card-body').getByText(MARKUP).first().waitFor();
    await expectMarkupAsText(page);
  }
  await page.getByRole('link', { name: 'Close' }).click();
  for (const tab of ['Dead letters', 'Backlog']) {
    await page.getByRole('link', { name: tab }).click();
    await expectMarkupAsText(page);
  }
  await rowOf(page, MARKUP).getByTestId('resume-action').click();
  await page.getByText(`Resumed ${MARKUP}`).waitFor();
});
