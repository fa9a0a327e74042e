// The list of steps and items, and the log beside it.

import type { Page } from 'playwright-core';
import { expect, test } from 'vitest';
import { expectAccessible } from './support/checks';
import { useDashboard } from './support/dashboard';
import { rowOf, runAgain, shownRunId } from './support/steps';

const dashboard = useDashboard(1);

const BUILD = { id: 'build', action: 'echo' };
const CHECK = {
  id: 'check',
  retry: 1,
  env: { ITEM: `\${{ item }}` },
  run: 'echo "checking $ITEM"; [ "$ITEM" != us ]',
};
const REGIONS = { items: ['eu', 'us'], failFast: false };

const list = (page: Page) => page.getByRole('list', { name: 'Steps' });
const titles = (page: Page) => list(page).getByRole('link').allTextContents();
const output = (page: Page) => page.getByTestId('step-panel').locator('.logs-line:not([data-kind=script])');
const lines = (page: Page) => output(page).locator('.logs-text').allTextContents();

async function open(steps: object[], status?: string): Promise<Page> {
  const definition = { name: 'Checks', title: 'Check the regions', steps };
  return dashboard.open(`runs/${await dashboard.run({ definition }, status)}`);
}

test.each([
  ['a script', CHECK, []],
  ['a block', { steps: [BUILD, CHECK] }, ['build', 'check']],
  ['a group', { parallel: [BUILD, CHECK] }, ['build', 'check']],
])('each item of %s has a row that opens in place', async (_, body, inner) => {
  const page = await open([{ ...body, id: 'regions', foreach: REGIONS }], 'failed');
  await expect.poll(() => lines(page)).toEqual(['checking us']);
  expect(await page.getByTestId('explanation').textContent()).toMatch(
    /^regions\[us\]\S* failed: exit code 1/,
  );
  expect(await output(page).textContent()).toMatch(/^\d+checking us$/);
  expect(await titles(page)).toEqual(['regions ×2', 'eu', 'us', ...inner]);
  await list(page).getByRole('link', { name: 'eu' }).click();
  await expect.poll(() => lines(page)).toEqual(['checking eu']);
  expect(await titles(page)).toEqual(['regions ×2', 'eu', ...inner, 'us']);
  await page.getByTestId('step-rerun').click();
  expect(await page.getByLabel('Only this item').inputValue()).toBe('0');
});

test('a failure is found through a called workflow and nested lists', async () => {
  const inner = [{ ...CHECK, foreach: REGIONS }];
  const steps = [{ id: 'tiers', foreach: { items: ['web'], as: 'tier' }, steps: inner }];
  await dashboard.call('POST', '/workflows', { name: 'called', steps });
  const page = await open([{ id: 'call', workflow: 'called' }], 'failed');
  await expect.poll(() => lines(page)).toEqual(['checking us']);
  expect(await titles(page)).toEqual(['call', 'tiers ×1', 'web', 'check ×2', 'eu', 'us']);
});

test('a long list shows its first items and a late failure', async () => {
  const items = Array.from({ length: 300 }, (_, index) => (index === 22 ? 'us' : `eu-${index}`));
  const page = await open([{ ...CHECK, foreach: { items, maxParallel: 2 } }], 'failed');
  await expect.poll(() => lines(page)).toEqual(['checking us']);
  expect(await titles(page)).toEqual(['check ×300', ...items.slice(0, 20), 'us']);
});

test('the log shows only the last attempt until a person asks for more', async () => {
  const run = '[ $ORC_ATTEMPT = 2 ] || seq 1200; echo "end of $ORC_ATTEMPT"; exit 1';
  const page = await open([{ id: 'flaky', retry: { limit: 2, delay: '10ms' }, run }], 'failed');
  await expect.poll(() => lines(page)).toEqual(['end of 2']);
  const number = () => output(page).last().locator('.logs-number').textContent();
  await expect.poll(async () => Number(await number())).toBeGreaterThan(1201);
  const inLastAttempt = await number();
  await page.getByLabel('Earlier attempts').check();
  await expect.poll(async () => (await lines(page)).slice(-2)).toEqual(['end of 1', 'end of 2']);
  await expect.poll(number).toBe(inLastAttempt);
});

test('a group is not a second failed step, and no edge bypasses its members', async () => {
  const members = [
    { id: 'lint', action: 'echo' },
    { id: 'unit', retry: 1, run: 'exit 1' },
  ];
  const page = await open([BUILD, { id: 'checks', parallel: members }], 'failed');
  await expect.poll(() => titles(page)).toEqual(['build', 'lint', 'unit']);
  await page.getByRole('link', { name: 'Graph and time line' }).click();
  const edges = await page.locator('.graph-canvas > svg > path').first().getAttribute('d');
  expect(edges?.match(/M/g)).toHaveLength(4);
  expect(await page.locator('[data-node][data-status=failed]').count()).toBe(1);
  await expectAccessible(page, 'run-group');

  await page.goto(`${dashboard.urls[0]}/ui/runs`);
  expect(await rowOf(page, 'Checks').first().locator('.runs-steps').textContent()).toBe('4 steps');
});

test.each([{}, { foreach: { items: ['eu'] } }])('an approval has no second banner: %j', async (more) => {
  const page = await open([{ id: 'ask', approval: { prompt: 'Deploy?' }, ...more }]);
  await page.getByTestId('approve').waitFor();
  await page.getByTestId('explanation').waitFor({ state: 'detached' });
});

test('a retry that would cancel a newer run names it, and asks first', async () => {
  await dashboard.apply(`
name: latest
concurrency: { limit: 1, onConflict: cancelRunning }
steps: [{ id: go, wait: { signal: go } }]`);
  const older = await dashboard.run({ workflow: 'latest' }, 'waiting');
  const newer = await dashboard.run({ workflow: 'latest' }, 'waiting');
  const page = await dashboard.open(`runs/${older}`);
  await runAgain(page, 'retry');
  await page.getByRole('dialog').getByRole('link', { name: newer }).waitFor();
  expect(await dashboard.statusOf(newer)).toBe('waiting');
  await page.getByTestId('submit').click();
  await shownRunId(page, older);
  await expect.poll(() => dashboard.statusOf(newer)).toBe('cancelled');
});
