import type { Page } from 'playwright-core';
import { beforeAll, expect, test } from 'vitest';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { rowOf, shownRunId } from './support/steps';

const dashboard = useDashboard(1);

const release = (jobs: number) => `
id: release
name: Build and release
description: Builds a commit, tests it, and publishes the image.
inputs:
  sha: { type: string, required: true, description: The commit to build }
  jobs: { type: integer, default: ${jobs} }
  target: { type: string, enum: [staging, production], default: staging }
  notify: boolean
  flags: { type: array, description: Options for the compiler }
steps:
  - { id: checkout, action: echo }
  - { id: build, needs: [checkout], action: echo, with: { jobs: "\${{ inputs.jobs }}" } }
  - { id: lint, needs: [checkout], condition: inputs.sha != 'bad', onFalse: fail }
  - { id: publish, needs: [build, lint], action: echo }
`;

const plain = (id: string, text = 'one') =>
  `{ id: ${id}, name: ${id}, steps: [{ id: say, action: echo, with: { text: ${text} } }] }`;
const stored = (name: string) => dashboard.call('GET', `/workflows/${name}`);

/** The run that the page has gone to. */
async function shownRun(page: Page) {
  return dashboard.call('GET', `/runs/${await shownRunId(page)}`);
}

beforeAll(async () => {
  for (const jobs of [1, 2, 4]) await dashboard.apply(release(jobs));
  await dashboard.apply(`
    id: nightly
    name: Nightly evaluation
    triggers: { cron: { schedule: "0 3 29 2 *", timezone: Europe/Berlin } }
    steps: [{ id: evaluate, action: echo }]`);
  for (const sha of ['a1', 'b2', 'c3', 'bad', 'd4', 'e5']) {
    await dashboard.call('POST', '/runs?wait=60000', { workflow: 'release', inputs: { sha } });
  }
});

test('the list shows outcomes, durations and the next start, and follows new runs', async () => {
  const page = await dashboard.open('workflows');
  await rowOf(page, 'release')
    .getByRole('img', { name: /5 completed/ })
    .waitFor();
  expect(await rowOf(page, 'release').getByRole('img').getAttribute('aria-label')).toContain('1 failed');
  expect(await rowOf(page, 'release').getByRole('cell').nth(2).textContent()).toMatch(/^[\d.]+ m?s$/);
  const { next } = await dashboard.call('GET', '/schedules/nightly.cron-1');
  await rowOf(page, 'nightly')
    .locator(`time[datetime="${new Date(next).toISOString()}"]`)
    .waitFor();
  await dashboard.run({ workflow: 'nightly' });
  await rowOf(page, 'nightly').getByText('1 of 1 completed').waitFor();
  await expectAccessible(page, 'workflows');
  await page.getByLabel('Filter by name').fill('EVALUATION');
  await page.waitForURL('**/workflows?q=EVALUATION');
  await page.reload();
  await rowOf(page, 'nightly').waitFor();
  expect(await rowOf(page, 'release').count()).toBe(0);
});

test('a run starts from a form that is made from the inputs', async () => {
  const page = await dashboard.open('workflows/release');
  await page.getByRole('group', { name: 'Steps' }).getByText('publish').waitFor();
  await page.getByRole('link', { name: /run_/ }).first().waitFor();
  await expectAccessible(page, 'workflow');
  await page.getByTestId('start-run').click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('sha').and(page.locator(':focus')).waitFor();
  await page.keyboard.type('007');
  await dialog.getByLabel('jobs').fill('many');
  await page.getByTestId('submit').click();
  await dialog.getByText('must be of type integer').waitFor();
  await dialog.getByText('Labels and priority').click();
  await dialog.getByLabel('Labels').fill('team = web\nquery=a=b');
  await dialog.getByLabel('Priority').selectOption('High');
  await dialog.getByLabel('flags').fill('["-O2"]');
  await expectAccessible(page, 'start-run');
  await dialog.getByLabel('jobs').fill('8');
  const request = page.waitForRequest((sent) => sent.method() === 'POST');
  await dialog.getByLabel('jobs').press('Enter');
  expect((await request).postDataJSON().inputs).toEqual({ sha: '007', jobs: 8, flags: ['-O2'] });
  expect(await shownRun(page)).toMatchObject({
    inputs: { sha: '007', jobs: 8, target: 'staging', flags: ['-O2'] },
    labels: { team: 'web', query: 'a=b' },
    priority: 3,
  });
});

test('any two versions can be compared, and the link keeps the choice', async () => {
  const page = await dashboard.open('workflows/release?tab=versions');
  await page.getByRole('heading', { name: 'Changes from version 2 to version 3' }).waitFor();
  await page.getByLabel('From version 1', { exact: true }).check();
  await page.reload();
  await page.getByRole('heading', { name: 'Changes from version 1 to version 3' }).waitFor();
  for (const text of ['default: 1', 'default: 4'])
    await page.getByText(text).filter({ visible: true }).waitFor();
  await expectAccessible(page, 'workflow-versions');
  await page.getByRole('link', { name: 'Version 2' }).click();
  await page.getByRole('group', { name: 'the definition' }).getByText('default: 2').waitFor();
});

test('the editor creates a workflow, names the line of an error, and replaces no other workflow', async () => {
  const page = await dashboard.open('workflows');
  await page.getByTestId('new-workflow').click();
  await page.getByText('The definition is valid').waitFor();
  const editor = page.getByLabel('Definition', { exact: true });
  await editor.fill('name: Fresh\nsteps:\n  - id: greet\n    acton: echo\n');
  await page.getByRole('button', { name: 'Line 4' }).click();
  const selected = (area: HTMLTextAreaElement) => area.value.slice(area.selectionStart, area.selectionEnd);
  expect(await editor.evaluate(selected)).toBe('    acton: echo');
  await expectAccessible(page, 'workflow-editor');
  await editor.fill(plain('nightly'));
  await page.getByTestId('store-workflow').click();
  await page.getByText('A workflow with this id exists').waitFor();
  expect((await stored('nightly')).version).toBe(1);
  await editor.fill(plain('fresh'));
  await page.getByTestId('store-workflow').click();
  await page.waitForURL('**/ui/workflows/fresh');
  expect((await stored('fresh')).version).toBe(1);
});

test('the editor keeps a draft, and does not overwrite a change of another person', async () => {
  await dashboard.apply(plain('shared'));
  const page = await dashboard.open('workflows/shared?tab=edit');
  const editor = page.getByLabel('Definition', { exact: true });
  const mine = (await editor.inputValue()).replace('text: one', 'text: mine');
  await editor.fill(mine);
  await page.getByRole('link', { name: 'Summary' }).click();
  expect(await page.getByRole('link', { name: 'Schedules' }).count()).toBe(0);
  await page.getByRole('link', { name: 'Edit' }).click();
  expect(await editor.inputValue()).toBe(mine);
  // The other change arrives between the click and its request, so only the cluster can notice it.
  const overtake = () => dashboard.apply(plain('shared', 'theirs'));
  await page.route('**/api/v1/workflows/shared', async (route) => {
    if (route.request().headers()['if-match'] === '"1"') await overtake();
    await route.continue();
  });
  await page.getByTestId('store-workflow').click();
  await page.getByText('version 1 is no longer the latest').waitFor();
  await page.getByText('text: theirs').filter({ visible: true }).waitFor();
  expect((await stored('shared')).definition.steps[0].with.text).toBe('theirs');
  await page.getByTestId('confirm-merge').click();
  await page.getByTestId('store-workflow').click();
  await page.getByRole('heading', { name: 'Changes from version 2 to version 3' }).waitFor();
  expect((await stored('shared')).definition.steps[0].with.text).toBe('mine');
});

test('no text can be typed, and lost, while the editor stores', async () => {
  const page = await dashboard.open('workflows');
  await page.getByTestId('new-workflow').click();
  const editor = page.getByLabel('Definition', { exact: true });
  await editor.fill(plain('nightly'));
  await page.route('**/api/v1/workflows', async (route) => {
    await page.locator('textarea[readonly]').waitFor();
    await route.continue();
  });
  await page.getByTestId('store-workflow').click();
  await page.getByText('A workflow with this id exists').waitFor();
  expect(await editor.isEditable()).toBe(true);
});

test('a schedule is triggered, paused and resumed, and so is its workflow, on a phone', async () => {
  const schedule = () => dashboard.call('GET', '/schedules/nightly.cron-1');
  const page = await dashboard.open('workflows/nightly?tab=schedules', PHONE);
  await page.getByTestId('trigger-schedule').waitFor();
  await expectAccessible(page, 'workflow-schedules-phone');
  await page.getByTestId('trigger-schedule').click();
  const runId = await page.getByTestId('toasts').getByRole('link').textContent();
  expect((await dashboard.call('GET', `/runs/${runId}`)).trigger.schedule).toBe('nightly.cron-1');
  await page.getByTestId('pause-schedule').click();
  await expect.poll(async () => (await schedule()).paused).toBe(true);
  await page.getByTestId('resume-schedule').click();
  await expect.poll(async () => (await schedule()).paused).toBe(false);
  await page.getByTestId('pause-workflow').click();
  await page.getByTestId('resume-workflow').waitFor();
  expect((await stored('nightly')).paused).toBe(true);
  expect(await page.getByTestId('start-run').getAttribute('title')).toContain('paused');
  await page.getByTestId('resume-workflow').click();
  await expect.poll(async () => (await stored('nightly')).paused).toBe(false);
});

test('markup in a definition stays text', async () => {
  const inputs = { text: { default: MARKUP, description: MARKUP }, choice: { enum: [MARKUP] } };
  const steps = [{ id: 'say', name: MARKUP, action: 'echo' }];
  await dashboard.call('POST', '/workflows', {
    id: 'markup',
    name: MARKUP,
    description: MARKUP,
    inputs,
    steps,
  });
  const page = await dashboard.open('workflows');
  await expectMarkupAsText(page);
  await page.getByRole('link', { name: 'markup' }).click();
  await page.getByRole('group', { name: 'Steps' }).getByText(MARKUP).waitFor();
  await page.getByRole('link', { name: 'Definition' }).click();
  await page.getByRole('group', { name: 'the definition' }).getByText(MARKUP).waitFor();
  await page.getByTestId('start-run').click();
  await page.getByRole('dialog').getByLabel('choice').selectOption(MARKUP);
  await expectMarkupAsText(page);
  await page.getByTestId('submit').click();
  expect((await shownRun(page)).inputs).toEqual({ text: MARKUP, choice: MARKUP });
});

test('a long list has pages, and a busy workflow does not hide the outcomes of a quiet one', async () => {
  const names = Array.from({ length: 25 }, (_, index) => `many-${10 + index}`);
  await Promise.all(names.map((name) => dashboard.apply(plain(name))));
  await dashboard.run({ workflow: 'many-10' }, 'completed');
  await Promise.all(Array.from({ length: 101 }, () => dashboard.run({ workflow: 'many-11' })));
  const completed = () => dashboard.call('GET', '/runs?workflow=many-11&status=completed&limit=1');
  await expect.poll(async () => (await completed()).total).toBe(101);
  const page = await dashboard.open('workflows?q=many');
  await rowOf(page, 'many-10').getByText('1 of 1 completed').waitFor();
  await rowOf(page, 'many-11').getByText('20 of 20 completed').waitFor();
  const askedAlone = new Set<string>();
  page.on('request', (request) => {
    const workflow = new URL(request.url()).searchParams.get('workflow');
    if (workflow && !workflow.includes(',')) askedAlone.add(workflow);
  });
  await dashboard.run({ workflow: 'many-10' });
  await rowOf(page, 'many-10').getByText('2 of 2 completed').waitFor();
  expect([...askedAlone]).toEqual(['many-10']);
  await page.getByRole('link', { name: 'Next page' }).click();
  await rowOf(page, 'many-34').waitFor();
  expect(await rowOf(page, 'many-').count()).toBe(5);
});
