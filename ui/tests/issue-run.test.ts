// An issue of a real Gitea whose agent gives up on a red test. A shell script stands in for the agent.

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findProgram } from '../../client/js/src/platform/program.js';
import {
  eventually,
  removeTemporaryFolders,
  scope,
  startProgram,
  temporaryFolder,
} from '../../tests/interop/cluster.js';
import { startGitea } from '../../tests/interop/gitea/server.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { Dashboard, PHONE } from './support/dashboard';
import { panelOf, rowOf } from './support/steps';

const STUCK_WITHIN_MS = 240_000;
const TITLE = 'Round the total';
const FILES = {
  '.orc/issue.yaml': readFileSync(`${import.meta.dirname}/../../tests/interop/changes/land.yaml`, 'utf8'),
  '.orc/ci.yaml':
    '{ name: CI, triggers: { pullRequest: {} }, steps: [{ id: test, run: "test ! -e broken" }] }',
};
/** The third round changes nothing. */
const AGENT = `printf '\\033[32mgreen\\033[0m\\n'
echo first > broken
[ $round = 0 ] || echo '${MARKUP}' > second`;

const dashboard = new Dashboard();
const programs = scope();
let runId: string;

beforeAll(async () => {
  const [gitea] = await Promise.all([startGitea(programs), dashboard.start(1, ['--no-worker'])]);
  const [HOME, ORC_ADDR] = [temporaryFolder(), dashboard.urls[0]];
  const env = { HOME, ORC_ADDR, ORC_CONTEXT: 'none' };
  const orc = (args: string[], more = {}) =>
    startProgram(programs, findProgram(), args, { env: { ...env, ...more }, cwd: HOME });
  orc(['worker', '--allow=repo,run', '--agent=sh=sh']);
  const repository = await gitea.repository('shop', FILES);
  const flags = ['--grant-actions=agent,repo.*,repo.land', `--hook-base=${ORC_ADDR}`];
  const added = orc(['repo', 'add', repository.url, ...flags], { ORC_REPO_TOKEN: gitea.owner.token });
  expect(await added.exited, added.output).toBe(0);

  const label = await repository.call('POST', '/labels', { name: 'agent', color: '#ff0000' });
  await repository.call('POST', '/issues', { title: TITLE, body: AGENT, labels: [label.id] });
  const stuckRun = async () => {
    const [work] = (await dashboard.call('GET', '/agent-work')).items;
    expect(work).toMatchObject({ phase: 'stuck' });
    return work.runId;
  };
  runId = await eventually('the landing is stuck', stuckRun, STUCK_WITHIN_MS, 500);
  // A node keeps the titles for a minute, so this pull request exists before a test asks for them.
  await repository.push({ other: '' }, { branch: 'other' });
  await repository.call('POST', '/pulls', { title: MARKUP, head: 'other', base: 'main' });
}, 2 * STUCK_WITHIN_MS);

afterAll(() => Promise.all([dashboard.stop(), programs.close()]).finally(removeTemporaryFolders));

test('a stuck landing is shown as waiting for a person, with its reason', async () => {
  const page = await dashboard.open(`runs/${runId}?step=work.land`);
  const panel = panelOf(page, 'Step');
  await page.getByRole('list', { name: 'Steps' }).locator('[aria-current] [data-status=waiting]').waitFor();
  await panel
    .getByText(/the agent has changed nothing/i)
    .last()
    .waitFor();
  await page.getByTestId('issue').getByText('Needs dev or another writer.').waitFor();
  await expectAccessible(page, 'issue-run');
  // The step runs for a moment whenever it reads the host.
  const text = await eventually('the step waits', async () => {
    const shown = await page.getByRole('main').innerText();
    return /has not landed yet/.test(shown) && shown;
  });
  expect(text).not.toMatch(/Retrying|by itself|may have to act|Queue wait/);
  expect(await panel.locator('[data-status=failed]').count()).toBe(0);

  await page.getByRole('link', { name: 'Graph and time line' }).click();
  await page.locator('.run-track [title^=Waiting]').first().waitFor({ state: 'attached' });
  expect(await page.locator('.run-track :is([title^=Failed], [title^=Back-off])').count()).toBe(0);
  await expectAccessible(page, 'issue-run-timeline');
});

test('the task of a stuck landing is shown as waiting', async () => {
  const page = await dashboard.open('tasks');
  const row = rowOf(page, 'repo.land');
  await row.locator('[data-status=waiting]').waitFor();
  await row.getByRole('link').first().click();
  await panelOf(page, 'Task').locator('[data-status=waiting]').first().waitFor();
  await panelOf(page, 'Task').getByTestId('explanation').waitFor();
  await expectAccessible(page, 'issue-task');
  expect(await panelOf(page, 'Task').innerText()).not.toMatch(/Retrying|by itself/);
});

test('the overview has the stuck landing, and its run links the issue and the pull request', async () => {
  const page = await dashboard.open('');
  await page.getByTestId('work').filter({ hasText: TITLE }).getByRole('link', { name: 'Run' }).click();
  const hrefOf = (name: string) => page.getByTestId('issue').getByRole('link', { name }).getAttribute('href');
  expect(await hrefOf(`#1 ${TITLE}`)).toMatch(/\/dev\/shop\/issues\/1$/);
  expect(await hrefOf('#2 open')).toMatch(/\/dev\/shop\/pulls\/2$/);
  expect(await page.getByTestId('change').innerText()).not.toMatch(/Message|Author/);
});

test('a tab shows the newest change, and that of an earlier round', async () => {
  const page = await dashboard.open(`runs/${runId}`);
  await page.getByRole('link', { name: 'Change', exact: true }).click();
  await page.getByRole('heading', { name: 'work.code (3 of 3)' }).waitFor();
  await page.getByText('2 files +2 −0').waitFor();
  await expectMarkupAsText(page);
  await expectAccessible(page, 'issue-change');

  await page.getByLabel('Change to show').selectOption({ label: 'work.code (1 of 3)' });
  await page.reload();
  await page.getByText('1 file +1 −0').waitFor();
  await page.setViewportSize(PHONE.viewport);
  await expectAccessible(page, 'issue-change-phone');
});

test('the transcripts of the rounds have distinct headings, and no codes of colours', async () => {
  const page = await dashboard.open(`runs/${runId}?tab=transcript`);
  await expect.poll(() => page.getByTestId('transcript').count()).toBe(3);
  expect(await page.getByRole('heading', { level: 2 }).allInnerTexts()).toEqual(
    [1, 2, 3].map((round) => `work.code (${round} of 3), attempt 1`),
  );
  const text = await page.getByRole('main').innerText();
  expect(text).toMatch(/^green$/m);
  expect(text).not.toContain('U+001B');
  await expectAccessible(page, 'issue-transcript');
});

test('a repository lists a pull request with its title, as text', async () => {
  const page = await dashboard.open('repositories/dev%2Fshop');
  const verdicts = page.getByRole('table', { name: 'Verdicts' });
  await verdicts.getByRole('row', { name: new RegExp(`#2 .*${TITLE}`) }).waitFor();
  await expectMarkupAsText(page);
  await expectAccessible(page, 'issue-repository');
  await page.setViewportSize(PHONE.viewport);
  await expectAccessible(page, 'issue-repository-phone');
});
