// What a person can do in the view of a run.

import { exec } from 'node:child_process';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { beforeAll, expect, test } from 'vitest';
import { expectAccessible } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { rowOf, runAgain, shownRunId } from './support/steps';

const dashboard = useDashboard();

const RELEASE = `
name: Release
id: release
steps:
  - { id: build, name: Build, action: echo }
  - { id: preview, name: Preview, manual: true, action: echo }
  - { id: tests, name: Wait for tests, wait: { signal: tested } }
  - { id: publish, name: Publish, action: echo }
finally: [{ id: tidy, action: echo }]
`;

const IMPORT = `
name: Import orders
id: import
inputs:
  region: { type: string, enum: [eu, us], default: eu }
  limit: { type: integer, default: 100, description: The largest number of rows }
steps:
  - { id: fetch, name: Fetch, foreach: { items: [orders, refunds] }, action: echo }
  - { id: convert, name: Convert, action: echo, with: { limit: "\${{ inputs.limit }}" } }
  - { id: load, name: Load, retry: 1, env: { LIMIT: "\${{ inputs.limit }}" }, run: '[ "$LIMIT" -gt 100 ]' }
`;

const ASK = {
  prompt: 'Deploy version 1.4 to production?',
  form: { type: 'object', required: ['ticket'], properties: { ticket: { type: 'string' } } },
};

beforeAll(async () => {
  await dashboard.apply(RELEASE);
  await dashboard.apply(IMPORT);
});

const report = (id: string) => dashboard.call('GET', `/runs/${id}`);
const step = (id: string, path: string) => dashboard.call('GET', `/runs/${id}/steps/${path}`);
const shows = (page: Page, status: string) => page.getByTestId('page-status').getByText(status).waitFor();
const submit = (page: Page) => page.getByTestId('submit').click();

async function open(workflow: string, status: string, query = ''): Promise<[Page, string]> {
  const id = await dashboard.run({ workflow }, status);
  return [await dashboard.open(`runs/${id}${query}`), id];
}

test('a run is paused, resumed, played and signalled', async () => {
  const [page, id] = await open('release', 'waiting');
  expect(await page.getByTestId('explanation').textContent()).toContain('tested');
  expect(await page.getByTestId('run-again').count()).toBe(0);
  await expectAccessible(page, 'run-waiting');
  await page.getByTestId('pause').click();
  await shows(page, 'Paused');
  expect(await dashboard.statusOf(id)).toBe('paused');
  await page.getByTestId('resume').click();
  await shows(page, 'Waiting');

  await page.getByTestId('play').click();
  await submit(page);
  await page.getByRole('link', { name: 'Preview, completed' }).waitFor();
  expect((await step(id, 'preview')).status).toBe('completed');

  await page.getByTestId('signal').click();
  await page.getByLabel('Data').fill('passed');
  await submit(page);
  await page.getByRole('dialog').getByText('Data is not JSON').waitFor();
  await page.getByLabel('Data').fill('{"passed": 41}');
  await submit(page);
  await shows(page, 'Completed');
  expect((await step(id, 'tests')).output).toEqual({ passed: 41 });
  await page.getByTestId('run-again').click();
  await page.getByTestId('rerun').waitFor();
  expect(await page.getByTestId('retry').count()).toBe(0);
});

test('a manual step of an ended run is played in a new run', async () => {
  const [page, id] = await open('release', 'waiting', '?step=tests');
  await page.getByTestId('step-signal').click();
  await submit(page);
  await shows(page, 'Completed');
  await rowOf(page, 'Preview').filter({ hasText: 'Skipped' }).click();
  await page.getByTestId('step-play').click();
  await submit(page);
  const played = await shownRunId(page, id);
  await expect.poll(async () => (await step(played, 'preview')).status).toBe('completed');
});

test.each([
  ['cancel', ['finally']],
  ['terminate', []],
])('%s ends a run with the cleanup %j', async (action, cleanup) => {
  const [page, id] = await open('release', 'waiting');
  await page.getByTestId(action).click();
  await page.getByLabel('Reason').fill('wrong branch');
  await submit(page);
  await shows(page, 'Cancelled');
  const { error, handlers = [] } = await report(id);
  expect(error.message).toContain('wrong branch');
  expect(handlers.map(({ kind }: { kind: string }) => kind)).toEqual(cleanup);
});

test('a retry reuses results, and the two runs link to each other', async () => {
  const [page, id] = await open('import', 'failed');
  await runAgain(page, 'retry');
  const retry = await shownRunId(page, id);
  await shows(page, 'Failed');
  expect((await report(retry)).origin).toEqual({ runId: id, how: 'retry' });
  expect(await rowOf(page, 'Convert').textContent()).toContain('reused');
  await page.getByTitle(id).click();
  await page.getByTitle(retry).waitFor();
});

test('the menu for running again works with keys, in the palette and on a phone', async () => {
  const [page, id] = await open('import', 'failed');
  const hasFocus = (name: string) => page.locator(`[data-testid=${name}]:focus`).waitFor();
  await page.getByTestId('step-panel').waitFor();
  await page.getByTestId('run-again').press('Enter');
  await hasFocus('retry');
  await expectAccessible(page, 'run-again');
  await page.keyboard.press('ArrowUp');
  await hasFocus('rerun-from-step');
  await page.keyboard.press('Escape');
  await hasFocus('run-again');
  await page.getByTestId('retry').waitFor({ state: 'hidden' });
  expect(await page.getByTestId('step-panel').count()).toBe(1);

  await page.keyboard.press('Enter');
  await hasFocus('retry');
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await page.getByRole('dialog', { name: 'Rerun' }).waitFor();
  await page.keyboard.press('Escape');
  await hasFocus('run-again');

  await page.keyboard.press('Control+k');
  await page.getByRole('combobox', { name: 'A view' }).fill('rerun from');
  await page.getByRole('option', { name: 'Rerun from a step' }).click();
  expect(await page.getByLabel('Start from').inputValue()).toBe('load');

  const phone = await dashboard.open(`runs/${id}`, PHONE);
  await phone.getByTestId('run-again').tap();
  await phone.getByTestId('retry').waitFor();
  await expectAccessible(phone, 'run-again-phone');
  await phone.getByRole('heading', { level: 1 }).tap();
  await phone.getByTestId('retry').waitFor({ state: 'hidden' });
});

test('a rerun starts from the beginning with other inputs', async () => {
  const [page, id] = await open('import', 'failed');
  await runAgain(page, 'rerun');
  await page.getByRole('dialog').getByLabel('limit').fill('many');
  await submit(page);
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await page.getByRole('dialog').getByLabel('limit').fill('500');
  await submit(page);
  const rerun = await shownRunId(page, id);
  await shows(page, 'Completed');
  expect((await report(rerun)).inputs).toEqual({ region: 'eu', limit: 500 });
  expect((await step(rerun, 'convert')).output).toEqual({ limit: 500 });
});

test('a rerun starts from the failed step with other inputs, or from any step with another input', async () => {
  const [page, id] = await open('import', 'failed');
  await runAgain(page, 'rerun-from-step');
  expect(await page.getByLabel('Start from').inputValue()).toBe('load');
  await page.getByRole('dialog').getByLabel('limit').first().fill('500');
  await page.getByText('Change the input of this step').waitFor();
  await submit(page);
  const second = await shownRunId(page, id);
  await shows(page, 'Completed');
  expect((await step(second, 'convert')).output).toEqual({ limit: 100 });

  await page.getByRole('link', { name: 'Convert, completed' }).click();
  await page.getByTestId('step-rerun').click();
  await page.getByText('Change the input of this step').click();
  await page.getByRole('dialog').getByLabel('Input of the step').fill('{"limit": 7}');
  await expectAccessible(page, 'run-rerun');
  await submit(page);
  const third = await shownRunId(page, second);
  await expect.poll(async () => (await step(third, 'convert')).output).toEqual({ limit: 7 });
  expect(await dashboard.statusOf(id)).toBe('failed');
});

test('a rerun repeats one item', async () => {
  const [page, id] = await open('import', 'failed', '?step=fetch');
  await page.getByTestId('step-rerun').click();
  await page.getByLabel('Only this item').fill('1');
  await submit(page);
  const rerun = await shownRunId(page, id);
  await shows(page, 'Failed');
  expect((await dashboard.call('GET', `/runs/${rerun}/children`)).items).toMatchObject([{ index: 1 }]);
});

test('the copied commands work, and a run is deleted', async () => {
  const [page, id] = await open('import', 'failed');
  await page.getByTestId('copy-command').click();
  await page.getByRole('dialog').getByLabel('Action').selectOption('Explain the status');
  const commands = await page.getByRole('dialog').locator('code').allTextContents();
  expect(commands.map((command) => command.split(' ')[0])).toEqual(['orc', 'curl']);
  for (const command of commands) {
    const { stdout } = await promisify(exec)(command.replace(/^orc/, process.env.ORC_BIN ?? 'orc'));
    expect(stdout).toContain('EXIT_1');
  }
  await page.keyboard.press('Escape');

  await page.getByTestId('delete').click();
  await submit(page);
  await page.waitForURL('**/ui/runs');
  await expect(report(id)).rejects.toMatchObject({ code: 'NOT_FOUND' });
});

test('the link of an approval leads to its form on a phone', async () => {
  const steps = [
    { id: 'build', name: 'Build', action: 'echo' },
    { id: 'ask', name: 'Release approval', approval: ASK },
    { id: 'deploy', name: 'Deploy', action: 'echo' },
  ];
  const id = await dashboard.run({ definition: { name: 'Deploy the shop', steps } }, 'waiting');
  const [{ url }] = (await dashboard.call('GET', '/approvals')).items;
  const { pathname, search } = new URL(url);
  expect(pathname + search).toBe(`/ui/runs/${id}?step=ask`);
  const page = await dashboard.open(pathname + search, PHONE);
  expect((await page.getByTestId('approve').boundingBox())?.y).toBeLessThan(600);
  await expectAccessible(page, 'run-approval-phone');
  await page.getByTestId('approve').tap();
  await page.getByRole('dialog').getByLabel('ticket').fill('OPS-7');
  await page.getByRole('dialog').getByLabel('Comment').fill('go ahead');
  await submit(page);
  await shows(page, 'Completed');
  expect((await step(id, 'ask')).output).toMatchObject({ comment: 'go ahead', data: { ticket: 'OPS-7' } });
});

test('approvals inside blocks and items appear on the top-level run', async () => {
  const steps = [
    { id: 'review', needs: [], steps: [{ id: 'ask', approval: { prompt: 'Is the plan right?' } }] },
    { id: 'regions', needs: [], foreach: { items: ['eu'] }, approval: { prompt: 'Deploy this region?' } },
  ];
  const id = await dashboard.run({ definition: { name: 'Roll out', steps } }, 'waiting');
  const page = await dashboard.open(`runs/${id}`);
  for (const [hasText, verdict] of [
    ['Is the plan right?', 'approve'],
    ['Deploy this region?', 'reject'],
  ]) {
    await page.getByTestId('approval').filter({ hasText }).getByTestId(verdict).click();
    await submit(page);
    await page.getByTestId('approval').filter({ hasText }).waitFor({ state: 'detached' });
  }
  await shows(page, 'Failed');
  expect((await report(id)).steps).toMatchObject([{ status: 'completed' }, { status: 'failed' }]);
});

test('the approvals of items stay on a paused run, and can be told apart', async () => {
  const steps = [
    { id: 'regions', foreach: { items: ['eu', 'us'] }, approval: { prompt: 'Open this region?' } },
  ];
  const id = await dashboard.run({ definition: { name: 'Open regions', steps } }, 'waiting');
  await dashboard.call('POST', `/runs/${id}/pause`);
  const page = await dashboard.open('');
  const row = (hasText: string) => page.getByTestId('approval').filter({ hasText });
  await row('Item 0: "eu"').waitFor();
  await page.goto(`${dashboard.urls[0]}/ui/runs/${id}`);
  await shows(page, 'Paused');
  await row('Item 1: "us"').getByTestId('approve').press('Enter');
  await page.getByRole('dialog').getByText('Item 1: "us"').waitFor();
  await page.getByTestId('submit').press('Enter');
  await row('Item 1: "us"').waitFor({ state: 'detached' });
  await page.locator('main:focus').waitFor();
  await row('Item 0: "eu"').waitFor();
});

test('neither a double click nor Enter in the palette plays a step unasked', async () => {
  const [page, id] = await open('release', 'waiting');
  await page.getByTestId('play').dispatchEvent('click', { detail: 2 });
  expect(await page.getByRole('dialog').count()).toBe(0);
  await page.keyboard.press('Control+k');
  const input = page.getByRole('combobox', { name: 'A view' });
  await input.fill('r');
  await page.getByRole('option', { name: 'View', selected: true }).waitFor();
  await input.fill('play prev');
  await page.getByRole('option', { name: 'Play Preview', selected: false }).waitFor();
  await input.press('Enter');
  await input.press('ArrowDown');
  await page.getByRole('option', { name: 'Play Preview', selected: true }).waitFor();
  await input.press('Enter');
  await page.getByRole('dialog', { name: 'Play “Preview”?' }).waitFor();
  expect((await step(id, 'preview')).attempts).toBe(0);
});

test('a write that fails after its dialog was closed is reported', async () => {
  const [page] = await open('import', 'failed');
  await page.route('**/rerun', async (route) => {
    await page.getByRole('button', { name: 'Back' }).click();
    await route.continue();
  });
  await runAgain(page, 'rerun');
  await page.getByRole('dialog').getByLabel('limit').fill('many');
  await submit(page);
  await page.getByTestId('toasts').getByText('limit').first().waitFor();
});

test('the explanation links to the child run that it waits for', async () => {
  const steps = [{ id: 'call', workflow: 'release' }];
  const id = await dashboard.run({ definition: { name: 'Nightly release', steps } }, 'waiting');
  const page = await dashboard.open(`runs/${id}`);
  await page.getByTestId('explanation').getByRole('link', { name: /^run_/ }).first().click();
  expect(await shownRunId(page, id)).toBe((await step(id, 'call')).childRunId);
});
