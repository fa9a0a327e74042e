import { readFile } from 'node:fs/promises';
import type { Page } from 'playwright-core';
import { expect, test } from 'vitest';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard(1);

const post = (type: string, data?: unknown) => dashboard.call('POST', '/events', { type, data });
const types = (page: Page) => page.locator('td.events-type').allTextContents();
const stored = async (query: string) => (await dashboard.call('GET', `/events?${query}`)).items;

test('new events appear once and in order, and wait while the list is paused or pointed at', async () => {
  await post('order.a');
  const page = await dashboard.open('events?types=order.*');
  await expect.poll(() => types(page)).toEqual(['order.a']);
  await post('other.thing');
  await post('order.b');
  await expect.poll(() => types(page)).toEqual(['order.b', 'order.a']);

  await page.getByTestId('pause-events').click();
  await post('order.c');
  await post('order.d');
  await page.getByRole('button', { name: '2 new' }).waitFor();
  expect(await types(page)).toEqual(['order.b', 'order.a']);
  await page.getByRole('button', { name: 'Resume' }).click();
  await expect.poll(() => types(page)).toEqual(['order.d', 'order.c', 'order.b', 'order.a']);

  await page.getByRole('link', { name: 'order.b' }).hover();
  await post('order.e');
  await page.getByRole('button', { name: '1 new' }).waitFor();
  await page.mouse.move(0, 0);
  await page.getByRole('link', { name: 'order.e' }).waitFor();

  const [file] = await Promise.all([
    page.waitForEvent('download'),
    page.getByTestId('export-events').click(),
  ]);
  const lines = (await readFile(await file.path(), 'utf8')).trimEnd().split('\n');
  expect(lines.map((line) => JSON.parse(line))).toEqual(await stored('types=order.*'));
});

test('filters select the events of a run or a component, and subjects lead to their views', async () => {
  const steps = [{ id: 'build', action: 'echo' }];
  const run = await dashboard.run({ definition: { name: 'Release', steps } }, 'completed');
  await dashboard.call('PUT', '/components/billing', {});
  await dashboard.call('PUT', '/state/keys/run_count', { value: 1 });
  const page = await dashboard.open('events');
  const href = (name: string) => page.getByRole('link', { name, exact: true }).first().getAttribute('href');
  expect(await href('run_count')).toBe('/ui/state?key=run_count');
  expect(await href('billing')).toBe('/ui/components?component=billing');
  await expectAccessible(page, 'events');

  await page.getByLabel('Component id').fill('billing');
  const ofComponent = await stored('component=billing&sort=-seq');
  await expect.poll(() => types(page)).toEqual(ofComponent.map(({ type }) => type));
  await page.getByLabel('Component id').fill('');
  await page.getByLabel('Run id').fill('nonsense');
  await page.getByRole('alert').waitFor();
  await page.getByLabel('Run id').fill(run);
  const ofRun = await stored(`run=${run}&sort=-seq`);
  await expect.poll(() => types(page)).toEqual(ofRun.map(({ type }) => type));
  await page.getByRole('row', { name: 'step.completed' }).getByRole('link', { name: run }).click();
  await page.waitForURL(`**/ui/runs/${run}?step=build`);
});

test('a jump shows an event with its details, which a reload keeps and a button copies', async () => {
  await post('review.requested', { comment: MARKUP });
  await post('review.done');
  const [event] = await stored('types=review.requested');
  const page = await dashboard.open('events', { permissions: ['clipboard-read', 'clipboard-write'] });
  await page.getByRole('spinbutton', { name: 'Seq' }).fill(`${event.seq}`);
  await page.getByTestId('jump-to-event').click();
  await page.reload();
  await page.getByRole('heading', { name: `Event ${event.seq}` }).waitFor();
  expect((await types(page))[0]).toBe('review.requested');
  await expectMarkupAsText(page);
  await expectAccessible(page, 'events-details');
  await page.getByRole('button', { name: 'Copy event' }).click();
  await page.getByText('Copied').waitFor();
  expect(JSON.parse(await page.evaluate(() => navigator.clipboard.readText()))).toEqual(event);
  await page.getByTestId('follow-events').click();
  await page.getByText('Following').waitFor();
  await post('review.closed');
  await page.getByRole('link', { name: 'review.closed' }).waitFor();

  const phone = await dashboard.open('events', PHONE);
  await phone.getByRole('link', { name: 'review.done' }).waitFor();
  await expectAccessible(phone, 'events-phone');
});

test('a flood of events leaves only the newest in the list', async () => {
  const page = await dashboard.open('events?types=task.*');
  // The page loads only the last 200 of the events that are recorded before its list appears.
  await page.locator('.events-list .card').waitFor();
  const tasks = Array.from({ length: 550 }, () => ({ name: 'flood', action: 'unoffered' }));
  for (let round = 0; round < 4; round++) await dashboard.call('POST', '/tasks', tasks);
  const [newest] = await stored('types=task.*&sort=-seq&limit=1');
  await expect.poll(() => page.locator('td.events-seq').first().textContent()).toBe(`${newest.seq}`);
  expect(await page.getByRole('table').getAttribute('aria-rowcount')).toBe('2001');
  expect(await page.getByRole('row').count()).toBeLessThan(60);
});
