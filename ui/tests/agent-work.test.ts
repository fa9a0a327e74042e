// The work of agents. A cluster gets such work only from a git host and an agent, so the browser answers these routes.

import { readFileSync } from 'node:fs';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Api } from '../web/api/types';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { Repository } from './support/repository';
import { rowOf } from './support/steps';

type Work = Api<'AgentWork'>;

const dashboard = useDashboard(1);
const repository = new Repository();

const HOST = 'https://git.example.test/acme/shop';
const FORMULA = '=HYPERLINK("https://example.test")';
const DAY_MS = 86_400_000;
const RED_TEST = 'The agent has given up on the red test `unit`. Push a fix, or comment `/orc retry`.';

let runId: string;

beforeAll(async () => {
  repository.commit('Begin without a workflow');
  await dashboard.call('POST', '/repos', {
    url: repository.folder,
    name: 'acme/shop',
    settings: { poll: '1h' },
  });
  runId = await dashboard.run(
    { definition: { name: 'ask', steps: [{ id: 'ask', approval: { prompt: 'Round up?' } }] } },
    'waiting',
  );
});

afterAll(() => repository.remove());

test('a cluster without work says how to get some', async () => {
  const page = await dashboard.open('repositories/acme%2Fshop');
  await page.getByRole('link', { name: 'Work of agents' }).click();
  await page.getByText('No agent has worked in this period.').waitFor();
  expect(await page.getByLabel('Repository', { exact: true }).inputValue()).toBe('acme/shop');
  await expectAccessible(page, 'agents-empty');
  await page.goto(new URL('agents?repo=acme/none', page.url()).href);
  await page.getByRole('alert').getByText('acme/none').waitFor();
});

test('each issue has its pull request, its cost and who has to act, and titles stay text', async () => {
  const page = await open('agents', { viewport: { width: 1440, height: 1500 } });
  await expectMarkupAsText(page);
  const row = rowOf(page, 'Refund a part');
  expect(await row.innerText()).toMatch(
    /#23 open.*Stuck.*Needs ann or another writer.*red test.*4.*\$3\.10/s,
  );
  const links = await row.getByRole('link').evaluateAll((all) => all.map((one) => one.getAttribute('href')));
  expect(links).toEqual(
    expect.arrayContaining([`${HOST}/issues/13`, `${HOST}/pulls/23`, `/ui/runs/${runId}`]),
  );
  expect(await page.getByTestId('figures').innerText()).toMatch(/Merge rate\s+75%.*per merge\s+\$2\.50/s);
  await expectAccessible(page, 'agents');

  await page.getByRole('navigation', { name: 'Totals by' }).getByRole('link', { name: 'Model' }).click();
  await page.getByRole('cell', { name: 'claude-sonnet' }).waitFor();
  const [file] = await Promise.all([page.waitForEvent('download'), page.getByTestId('export-work').click()]);
  const lines = readFileSync(await file.path(), 'utf8')
    .trimEnd()
    .split('\r\n');
  expect(lines).toHaveLength(1 + allWork().length);
  expect(lines.find((line) => line.includes(',#8,'))).toContain(`,"'${FORMULA.replaceAll('"', '""')}",`);

  const filtered = page.waitForRequest(/agent-work\/figures.*since=7d/);
  await page.getByLabel('Period').selectOption('7d');
  await filtered;
  await page.getByLabel('Work to show').selectOption('person');
  await page.getByRole('heading', { name: 'Issues (3)' }).waitFor();
});

test('a plan is a graph in which a task follows its blockers', async () => {
  const page = await open('agents');
  await rowOf(page, 'Refund a part').getByRole('link', { name: 'Plan' }).click();
  await page.getByRole('heading', { level: 1, name: 'Plan of #10' }).waitFor();
  const left = async (name: string) =>
    (await page.locator(`[data-node="${name}"]`).boundingBox())?.x ?? Number.NaN;
  expect(await left('#11')).toBeLessThan(await left('#12'));
  expect(await left('#12')).toBe(await left('#13'));
  expect(await left('#13')).toBeLessThan(await left('#14'));
  await page.getByText('1 of 4', { exact: true }).waitFor();
  await expectAccessible(page, 'agents-plan');
});

test('a phone shows who has to act without scrolling sideways', async () => {
  const page = await open('agents', { ...PHONE, viewport: { width: 390, height: 2600 } });
  expect(await rowOf(page, 'Refund a part').innerText()).toMatch(/Needs ann.*4 rounds · \$3\.10/s);
  await expectAccessible(page, 'agents-phone');
  await page.setViewportSize(PHONE.viewport);
  await rowOf(page, 'Refund a part').getByRole('link', { name: 'Plan' }).tap();
  await page.getByRole('group', { name: 'Tasks' }).waitFor();
  await expectAccessible(page, 'agents-plan-phone');
});

test('the overview lists work that needs a person, and a question only once, with its issue', async () => {
  const page = await open('', {}, '#7 Round the total');
  await page.getByTestId('approval').getByText('#7 Round the total').waitFor();
  await expect
    .poll(() => page.getByTestId('work').allInnerTexts())
    .toEqual([expect.stringContaining('Refund a part'), expect.stringContaining('Needs a reviewer')]);
  await expectAccessible(page, 'agents-overview');
});

test('the run of an issue links the issue and its pull request, and hides the message of its commit', async () => {
  const page = await open(`runs/${runId}`, {}, '#13 Refund a part of an order');
  const hrefOf = (name: string) => page.getByTestId('issue').getByRole('link', { name }).getAttribute('href');
  expect([await hrefOf('#13'), await hrefOf('#23')]).toEqual([`${HOST}/issues/13`, `${HOST}/pulls/23`]);
  expect(await page.getByTestId('change').innerText()).not.toContain('Update the logo');
  await expectAccessible(page, 'agents-run');
});

test('the run of a plan says what it waits for, although no person has to act', async () => {
  const page = await open(`runs/${runId}`, {}, '#10 Let customers get refunds', '.orc/plan.yaml');
  await page.getByTestId('issue').getByText('1 of 4 tasks has landed.').waitFor();
  expect(await page.getByTestId('issue').innerText()).not.toContain('Needs');
});

/** With `title`, the run appears as that of an issue. */
async function open(path: string, options = {}, title?: string, file = '.orc/issue.yaml'): Promise<Page> {
  const page = await dashboard.open('settings', options);
  await page.route(/\/api\/v1\/agent-work/, (route) => {
    const { pathname, searchParams: query } = new URL(route.request().url());
    const items = allWork()
      .filter(({ actor }) => actor || !query.has('needsPerson'))
      .filter(
        ({ number, parent }) => !query.has('plan') || [number, parent].includes(Number(query.get('plan'))),
      );
    return route.fulfill({ json: pathname.endsWith('figures') ? figures() : { items, total: items.length } });
  });
  if (title) {
    const git = {
      repo: 'acme/shop',
      file,
      event: 'issue',
      sha: 'f91c737',
      branch: 'main',
      message: 'Update the logo',
    };
    const labels = { issue: String(Number.parseInt(title.slice(1), 10)) };
    const json = { ...(await dashboard.call('GET', `/runs/${runId}`)), git, title, labels };
    await page.route(
      ({ pathname }) => pathname === `/api/v1/runs/${runId}`,
      (route) => route.fulfill({ json }),
    );
  }
  await page.goto(new URL(`./${path}`, page.url()).href);
  return page;
}

function allWork(): Work[] {
  const pull = (number: number, state: string) => [{ number, state, url: `${HOST}/pulls/${number}` }];
  const task = (...blockers: string[]) => ({ parent: 10, blockers });
  return [
    work(
      14,
      'Show refunds on the invoice',
      'blocked',
      'No agent starts yet, because the issue waits for #12, #13.',
      { ...task('#12', '#13'), runId: undefined, rounds: 0, costUsd: 0 },
    ),
    work(13, 'Refund a part of an order', 'stuck', RED_TEST, {
      ...task('#11'),
      actor: 'writer',
      pullRequests: pull(23, 'open'),
      rounds: 4,
      costUsd: 3.1,
    }),
    work(12, 'Refund a whole order', 'review', 'The pull request waits for a review.', {
      ...task('#11'),
      actor: 'reviewer',
      pullRequests: pull(22, 'open'),
    }),
    work(11, 'Store refunds', 'landed', 'All changes are merged.', {
      ...task(),
      pullRequests: pull(21, 'merged'),
    }),
    work(10, 'Let customers get refunds', 'planned', '1 of 4 tasks has landed.', {
      file: '.orc/plan.yaml',
      tasks: [11, 12, 13, 14],
    }),
    work(9, MARKUP, 'unmerged', 'A pull request was closed without a merge.', {
      pullRequests: pull(20, 'closed'),
      isCostGuessed: true,
    }),
    work(8, FORMULA, 'working', 'The agent is at work, or waits for a worker.'),
    work(7, 'Round the total', 'asking', 'The agent has a question.', { actor: 'writer' }),
  ];
}

function work(number: number, title: string, phase: string, reason: string, rest: Partial<Work> = {}): Work {
  const issue = {
    kind: 'issue',
    name: `#${number}`,
    number,
    title,
    url: `${HOST}/issues/${number}`,
    owner: 'ann',
  };
  const run = {
    runId,
    rounds: 1,
    costUsd: 0.84,
    isCostGuessed: false,
    wasteUsd: 0,
    activeAt: new Date(Date.now() - number * 600_000).toISOString(),
  };
  const links = { pullRequests: [], blockers: [], tasks: [] };
  return { repo: 'acme/shop', file: '.orc/issue.yaml', phase, reason, ...issue, ...run, ...links, ...rest };
}

function figures(): Api<'AgentFigures'> {
  const totals = (name: string, ended: number, landed: number, costUsd: number) => ({
    name,
    ended,
    landed,
    costUsd,
    mergeRate: landed / ended,
    merges: landed,
    mergesAtFirstReview: Math.floor(landed / 2),
    isCostGuessed: false,
    costPerMergeUsd: landed ? costUsd / landed : undefined,
    wasteUsd: (costUsd * (ended - landed)) / ended,
    rounds: 2 * ended,
    roundsByCause: { redTest: ended / 2, review: ended / 2 },
  });
  const byDay = [20, 19, 16, 15, 14, 12, 9, 8, 5, 2, 1, 0].map((age) =>
    totals(new Date(Date.now() - age * DAY_MS).toISOString().slice(0, 10), 4, 4 - (age % 5), 5 + (age % 7)),
  );
  const all = (name: string) => totals(name, 48, 36, 90);
  return {
    total: all(''),
    byRepo: [all('acme/shop')],
    byFile: [all('acme/shop/.orc/issue.yaml')],
    byModel: [all('claude-sonnet')],
    byDay,
  };
}
