import { readFile } from 'node:fs/promises';
import type { Page } from 'playwright-core';
import { beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../../client/js/tests/support/waiting.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard(1);

const WAITS = [
  { action: 'echo' },
  { id: 'ask', approval: { prompt: 'Deploy?' } },
  { id: 'ship', action: 'echo' },
];
const STEPS = {
  waiting: WAITS,
  completed: [{ action: 'echo' }],
  failed: [{ action: 'echo' }, { id: 'test', run: 'exit 1', retry: { limit: 1 } }],
};

/** Starts runs one after another, and waits until all have the status. Returns their ids, newest first. */
async function startRuns(name: string, status: keyof typeof STEPS, count = 1, more = {}): Promise<string[]> {
  const ids: string[] = [];
  const definition = { name, steps: STEPS[status], ...more };
  while (ids.length < count) ids.unshift(await dashboard.run({ definition }));
  for (const id of ids) await eventually(async () => (await dashboard.statusOf(id)) === status);
  return ids;
}

async function statuses(workflow: string): Promise<string[]> {
  const { items } = await dashboard.call('GET', `/runs?workflow=${workflow}&limit=500`);
  return items.map(({ status }) => status);
}

const shownIds = (page: Page) =>
  page.locator('td.runs-id button').evaluateAll((all) => all.map((id) => (id as HTMLButtonElement).value));
const row = (page: Page, id: string) => page.getByRole('row', { name: id });

async function confirm(page: Page, result: string, word?: string): Promise<void> {
  if (word) await page.getByLabel(`Type “${word}”`).fill(word);
  await page.getByTestId('submit').click();
  await page.getByRole('dialog').getByText(result).waitFor();
}

/** Applies an action to all loaded rows. */
async function apply(page: Page, action: string, result: string, word?: string): Promise<void> {
  await page.getByTestId('select-loaded').check();
  await page.getByTestId(`bulk-${action}`).click();
  await confirm(page, result, word);
  await page.getByTestId('bulk-close').click();
  await page.getByTestId('select-none').waitFor({ state: 'detached' });
}

test('an empty list says what to do, and shows the first run by itself', async () => {
  const page = await dashboard.open('runs');
  await page.getByText('No runs yet').waitFor();
  const ids = await startRuns('Nightly evaluation', 'completed');
  await expect.poll(() => shownIds(page)).toEqual(ids);
});

test('filters and the order are kept in the address and in saved views', async () => {
  const ml = await startRuns('Model training', 'completed', 3, { labels: { team: 'ml', gpu: 'a100' } });
  const failed = await startRuns('Pull request checks', 'failed', 2, { title: 'Fix the login form' });
  await startRuns('Deploy', 'waiting', 2, { title: 'v2.4.1', labels: { env: 'production' } });
  await dashboard.run({ definition: { name: 'Render', steps: [{ action: 'unoffered' }] } }, 'running');
  const page = await dashboard.open('runs');
  await page.getByText('9 runs').waitFor();
  await page.getByLabel('Status').selectOption('failed');
  await expect.poll(() => shownIds(page)).toEqual(failed);
  await page.getByRole('link', { name: 'Reset' }).click();
  await page.getByLabel('Id, name, title or commit').fill('login');
  await expect.poll(() => shownIds(page)).toEqual(failed);
  await page.getByRole('link', { name: 'Reset' }).click();
  await page.getByLabel('Label (name').fill('team');
  await page.getByRole('alert').getByText('name:value').waitFor();
  await page.getByLabel('Label (name').fill('team:ml');
  await page.getByLabel('Order').selectOption('Oldest first');
  await page.getByLabel('Newer than').selectOption('Last hour');
  await expect.poll(() => shownIds(page)).toEqual(ml.toReversed());

  await page.getByTestId('save-view').click();
  await page.getByRole('dialog').getByLabel('Name').fill('ML team');
  await page.getByTestId('submit').click();
  await page.reload();
  await expect.poll(() => shownIds(page)).toEqual(ml.toReversed());
  await page.getByLabel('Older than').selectOption('24h');
  await page.getByText('No run matches').waitFor();
  await page.getByRole('link', { name: 'ML team' }).click();
  await expect.poll(() => shownIds(page)).toEqual(ml.toReversed());

  await page.getByRole('link', { name: /^Runs/ }).click();
  await page.getByText('9 runs').waitFor();
  await page.keyboard.type('jjxjx');
  await page.getByText('Selected 2 runs').waitFor();
  await expectAccessible(page, 'runs');
  await page.getByRole('button', { name: 'Remove the view ML team' }).click();
  await page.getByRole('link', { name: 'ML team' }).waitFor({ state: 'detached' });

  const phone = await dashboard.open('runs', PHONE);
  await phone.getByText('9 runs').waitFor();
  await expectAccessible(phone, 'runs-phone');
});

test('the trigger filter selects runs by what started them', async () => {
  const id = await dashboard.run({
    definition: { name: 'By hand', steps: STEPS.completed },
    startedBy: 'cli',
  });
  const page = await dashboard.open('runs');
  await page.getByLabel('Trigger').selectOption('Command line');
  await expect.poll(() => shownIds(page)).toEqual([id]);
});

test('new runs wait behind a pill, while the shown rows change in place', async () => {
  const old = await startRuns('live', 'waiting', 2);
  const page = await dashboard.open('runs?workflow=live&status=waiting');
  await expect.poll(() => shownIds(page)).toEqual(old);
  const added = await startRuns('live', 'waiting', 3);
  await dashboard.call('POST', `/runs/${old[0]}/cancel`, {});
  await row(page, old[0]).getByText('Cancelled').waitFor();
  await page.getByRole('button', { name: '3 new' }).waitFor();
  expect(await shownIds(page)).toEqual(old);
  await page.getByTestId('show-new').click();
  await expect.poll(() => shownIds(page)).toEqual([...added, old[1]]);
});

test('a run is started from the list', async () => {
  await dashboard.apply('name: greet\nsteps: [{ action: echo }]');
  const page = await dashboard.open('runs');
  await page.getByLabel('Workflow', { exact: true }).selectOption('greet');
  await page.getByTestId('start-run').click();
  await page.getByRole('dialog').locator('[data-testid=submit][aria-disabled=false]').click();
  await expect.poll(() => statuses('greet')).toEqual(['completed']);
});

test('names stay text on the page, and are no formulas in the export', async () => {
  const [id] = await startRuns(MARKUP, 'completed', 1, {
    title: '=1+1',
    labels: { kind: 'odd', note: MARKUP },
  });
  const page = await dashboard.open('runs?label=kind:odd');
  await expectMarkupAsText(page);
  const [file] = await Promise.all([page.waitForEvent('download'), page.getByTestId('export-runs').click()]);
  const lines = (await readFile(await file.path(), 'utf8')).trimEnd().split('\r\n');
  expect(lines).toEqual([
    expect.stringMatching(/^id,workflow,title,status,/),
    expect.stringContaining(`${id},${MARKUP},'=1+1,completed,`),
  ]);
});

test('selected runs are paused, resumed, cancelled, retried, terminated, deleted and rerun', async () => {
  await startRuns('chosen', 'waiting', 2);
  const page = await dashboard.open('runs?workflow=chosen');
  const expectStatuses = async (...expected: string[]) => {
    await expect.poll(() => statuses('chosen')).toEqual(expected);
    const shown = () => page.locator('td [data-status]').allTextContents();
    await expect.poll(async () => (await shown()).map((word) => word.toLowerCase())).toEqual(expected);
  };
  await apply(page, 'pause', '2 of 2 runs changed');
  await expectStatuses('paused', 'paused');
  await apply(page, 'resume', '2 of 2 runs changed');
  await expectStatuses('waiting', 'waiting');
  await apply(page, 'cancel', '2 of 2 runs changed');
  await expectStatuses('cancelled', 'cancelled');
  await apply(page, 'retry', '2 of 2 runs changed');
  await expectStatuses('waiting', 'waiting', 'cancelled', 'cancelled');
  await apply(page, 'delete', '2 of 2 runs changed', 'delete');
  await expectStatuses('waiting', 'waiting');
  await apply(page, 'terminate', '2 of 2 runs changed', 'terminate');
  await expectStatuses('cancelled', 'cancelled');
  await apply(page, 'rerun', '2 of 2 runs changed');
  await expectStatuses('waiting', 'waiting', 'cancelled', 'cancelled');
});

test('a dry run changes nothing, and the result names the run that refused', async () => {
  const [gone] = await startRuns('mixed', 'completed', 3);
  await startRuns('mixed', 'waiting');
  const page = await dashboard.open('runs?workflow=mixed');
  await page.getByTestId('select-loaded').check();
  expect(await page.getByTestId('bulk-resume').getAttribute('title')).toBe('No selected run is paused');
  await page.getByTestId('bulk-delete').click();
  await page.getByText('Skips 1 of the selected runs').waitFor();
  await expectAccessible(page, 'runs-dry-run');
  await page.getByLabel('Type “delete”').fill('yes');
  await page.getByTestId('submit').click();
  await page.getByRole('alert').waitFor();
  expect(await statuses('mixed')).toHaveLength(4);

  await dashboard.call('DELETE', `/runs/${gone}`);
  await confirm(page, '2 of 3 runs changed, 1 refused', 'delete');
  await page.getByRole('dialog').getByRole('link', { name: gone }).waitFor();
  await expectAccessible(page, 'runs-result');
  expect(await statuses('mixed')).toEqual(['waiting']);
});

describe('more runs than one page', () => {
  let ids: string[];
  beforeAll(async () => {
    ids = await startRuns('many', 'waiting', 130, { steps: WAITS.slice(1) });
  });

  test('scrolling loads them, and rows of later pages change in place', async () => {
    const page = await dashboard.open('runs?workflow=many');
    expect(await page.getByRole('table').getAttribute('aria-rowcount')).toBe('131');
    const scrollDown = async () => {
      await page.getByRole('group', { name: 'Runs' }).evaluate((box) => box.scrollTo(0, box.scrollHeight));
      return (await shownIds(page)).at(-1);
    };
    await expect.poll(scrollDown).toBe(ids[129]);
    expect(await row(page, ids[129]).getAttribute('aria-rowindex')).toBe('131');
    expect((await shownIds(page)).length).toBeLessThan(50);
    await dashboard.call('POST', `/runs/${ids[129]}/pause`, {});
    await row(page, ids[129]).getByText('Paused').waitFor();
  });

  test.each(['runs', 'runs?label=,&sort=createdAt'])('%s cannot select every run', async (path) => {
    const page = await dashboard.open(path);
    await page.getByTestId('select-loaded').check();
    expect(await page.getByTestId('select-matching').getAttribute('title')).toContain('Set a filter first');
  });

  test('a batch stops if more runs match than its dry run found', async () => {
    const page = await dashboard.open('runs?workflow=many&status=waiting&startedBy=api');
    await page.getByTestId('select-loaded').check();
    await page.getByTestId('select-matching').click();
    await page.getByTestId('bulk-cancel').click();
    await page.getByRole('heading', { name: 'Cancel 129 runs?' }).waitFor();
    await dashboard.call('POST', `/runs/${ids[129]}/resume`, {});
    await expect.poll(() => dashboard.statusOf(ids[129])).toBe('waiting');
    await confirm(page, '130 runs match now, not 129');
    expect(await statuses('many')).toEqual(Array(130).fill('waiting'));
  });

  test.each(['', '&sort=createdAt'])(
    'a batch leaves out runs that are newer than the list%s',
    async (sort) => {
      const page = await dashboard.open(`runs?workflow=many${sort}`);
      await page.getByTestId('select-loaded').check();
      const shown = (await statuses('many')).filter((status) => status === 'waiting').length;
      await startRuns('many', 'waiting');
      await page.getByTestId('select-matching').click();
      await page.getByTestId('bulk-terminate').click();
      await confirm(page, `${shown} of ${shown} run`, shown > 1 ? 'terminate' : undefined);
      const [newest, ...older] = await statuses('many');
      expect([newest, ...new Set(older)]).toEqual(['waiting', 'cancelled']);
    },
  );
});
