// A connected repository: its commits, failed tests, deliveries, deployments, secrets and caches.

import type { Locator } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually } from '../../client/js/tests/support/waiting.js';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { Repository } from './support/repository';
import { rowOf, runAgain, shownRunId, submit } from './support/steps';

const dashboard = useDashboard(1);
const repository = new Repository();

const API = '/repos/acme%2Fshop';
const PAGE = 'repositories/acme%2Fshop';
const MESSAGE = 'Round the total of a cart to whole cents, also after a discount or a refund';
const FAILURES = ['test_total', 'test_discount', 'test_refund', 'test_tax'];

const PIPELINE = `
name: CI
triggers: { push: {} }
steps:
  - { id: lint, cache: { key: tools, paths: [.tools] }, run: mkdir -p .tools && touch .tools/lint }
  - id: test
    matrix: { python: [3.10, 3.11, 3.12] }
    workspace: true
    env: { PYTHON: "\${{ matrix.python }}" }
    run: sh test.sh
    reports: { junit: junit.xml }
  - { id: deploy, if: "git.branch == 'main'", environment: production, workspace: true, run: echo deployed }
`;

/** Fails the tests that the file `broken` names, but not under the oldest Python. */
const SCRIPT = `
exec 3> junit.xml
echo '<testsuite>' >&3
for number in $(seq 60); do
  echo "tests/test_cart.py::test_price[$number] PASSED"
  echo "<testcase classname='tests.test_cart' name='test_price[$number]'/>" >&3
done
[ "$PYTHON" = 3.10 ] || while read -r name; do
  echo "FAILED tests/test_cart.py::$name - assert 19.989 == 19.99"
  echo "<testcase classname='tests.test_cart' name='$name'><failure message='assert 19.989 == 19.99'/></testcase>" >&3
done < broken
echo '</testsuite>' >&3
! grep -q failure junit.xml
`;

let deployed: { sha: string; id: string };
let broken: { sha: string; id: string };

beforeAll(async () => {
  repository.commit('Begin without a workflow', { 'test.sh': SCRIPT, broken: '' });
  await dashboard.call('POST', '/repos', {
    url: repository.folder,
    name: 'acme/shop',
    settings: { poll: '1s' },
  });
  await dashboard.call('PUT', `${API}/environments/production`, { branches: ['main'] });
  deployed = await push('main', 'Add CI', { '.orc/ci.yaml': PIPELINE });
  broken = await push('round-totals', MESSAGE, { broken: `${FAILURES.join('\n')}\n` });
});

afterAll(() => repository.remove());

/** Commits on top of `main`, and waits for the end of the commit's run. */
async function push(branch: string, message: string, files?: Record<string, string>) {
  repository.git('checkout', '--detach', 'main');
  const sha = repository.commit(message, files);
  repository.git('branch', '--force', branch);
  const run = async () => (await dashboard.call('GET', `/runs?label=sha:${sha}`)).items[0];
  await eventually(async () => (await run())?.endedAt);
  return { sha, id: (await run()).id };
}

/** Counts the elements that are neither cut off nor outside the window. */
function countInSight(elements: Locator): Promise<number> {
  return elements.evaluateAll(
    (all) =>
      new Promise<number>((resolve) => {
        const observer = new IntersectionObserver((seen) => {
          observer.disconnect();
          resolve(seen.filter(({ intersectionRatio }) => intersectionRatio > 0.99).length);
        });
        for (const element of all) observer.observe(element);
        if (all.length === 0) resolve(0);
      }),
  );
}

test('a failed matrix shows the commit, the failed test and 25 lines of its log at 1440 × 900', async () => {
  const page = await dashboard.open(`runs/${broken.id}`, { viewport: { width: 1440, height: 900 } });
  const panel = page.getByTestId('step-panel');
  await expect.poll(() => countInSight(panel.locator('.logs-text'))).toBeGreaterThanOrEqual(25);
  expect(await countInSight(panel.getByRole('log').getByText('::test_total - assert'))).toBe(1);
  expect(await countInSight(page.getByTestId('failed-tests').getByText('::test_total'))).toBe(1);
  for (const text of ['acme/shop', 'round-totals', broken.sha.slice(0, 7), 'Ann Lee']) {
    expect(await countInSight(page.getByTestId('change').getByText(text)), text).toBe(1);
  }
  expect(await page.getByRole('heading', { level: 1 }).textContent()).toBe(MESSAGE);
  expect(await page.evaluate(() => scrollY)).toBe(0);
  const rows = page.getByRole('list', { name: 'Steps' }).getByRole('link');
  expect(await rows.allTextContents()).toEqual(['lint', 'test ×3', '3.10', '3.11', '3.12', 'deploy']);
  await expectAccessible(page, 'run-matrix');

  await rows.getByText('3.12').click();
  await panel.getByTestId('failed-tests').getByText('::test_total').waitFor();
  await rows.getByText('3.10').click();
  await panel.getByText('60 tests passed').waitFor();

  const phone = await dashboard.open(`runs/${broken.id}`, PHONE);
  await phone.getByText('4 of 64 tests failed').waitFor();
  await expectAccessible(phone, 'run-matrix-phone');
});

test('a repository shows its deployment, its runs by branch, and why a commit started none', async () => {
  const page = await dashboard.open('repositories');
  await rowOf(page, 'acme/shop').getByText('Passed').waitFor();
  await expectAccessible(page, 'repositories');
  await page.getByRole('link', { name: 'acme/shop' }).click();
  await rowOf(page, 'production')
    .getByRole('link', { name: deployed.sha.slice(0, 7) })
    .waitFor();
  expect(await rowOf(page, MESSAGE).textContent()).toContain(
    `${broken.sha.slice(0, 7)} acme/shop round-totals Ann Lee`,
  );
  await page.getByRole('table', { name: 'Verdicts' }).getByText('ci.yaml failed').waitFor();
  await expectAccessible(page, 'repository');
  await page.getByLabel('Branch', { exact: true }).fill('main');
  await rowOf(page, MESSAGE).waitFor({ state: 'detached' });
  await page.getByRole('link', { name: 'All runs' }).click();
  await page.getByTestId('run-count').getByText('1 run').waitFor();

  await page.goto(`${dashboard.urls[0]}/ui/${PAGE}?tab=deliveries`);
  await rowOf(page, 'round-totals').getByTitle(broken.id).waitFor();
  expect(await rowOf(page, 'Ignored').last().textContent()).toContain('.orc');
  await expectAccessible(page, 'repository-deliveries');
  await page.getByRole('main').getByRole('link', { name: 'Settings' }).click();
  await page.getByText('Every 1.0 s').waitFor();
  await rowOf(page, 'Running tasks').waitFor();
  await expectAccessible(page, 'repository-settings');

  await page.getByTestId('run-repository').click();
  await page.getByLabel('Branch or tag').fill('round-totals');
  await page.getByTestId('submit').click();
  const { git } = await dashboard.call('GET', `/runs/${await shownRunId(page)}`);
  expect(git).toMatchObject({ event: 'push', sha: broken.sha });
});

test('the list of repositories and a repository show their verdicts on a phone', async () => {
  const page = await dashboard.open('repositories', PHONE);
  await rowOf(page, 'acme/shop').getByText('Passed').waitFor();
  await expectAccessible(page, 'repositories-phone');
  await page.getByRole('link', { name: 'acme/shop' }).click();
  await page.getByRole('table', { name: 'Verdicts' }).getByText('Passed', { exact: true }).waitFor();
  await expectAccessible(page, 'repository-phone');
});

test('secrets are listed with the runs that get them', async () => {
  for (const name of ['CHAT_URL', 'acme%2Fshop:production:DEPLOY_TOKEN']) {
    await dashboard.call('PUT', `/secrets/${name}`, { value: 'a value of the test' });
  }
  const page = await dashboard.open(`${PAGE}?tab=secrets`);
  await rowOf(page, 'DEPLOY_TOKEN').getByText('Deployments to production').waitFor();
  expect(await rowOf(page, 'CHAT_URL').count()).toBe(0);
  await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: 'Secrets' }).click();
  await rowOf(page, 'CHAT_URL').getByText('All workflows outside repositories').waitFor();
  await expectAccessible(page, 'secrets');
});

test('a secret is stored, replaced and deleted, and a run gets its lines unchanged', async () => {
  const page = await dashboard.open(`${PAGE}?tab=secrets`, PHONE);
  await page.getByTestId('new-secret').click();
  await page.getByLabel('Name').fill('DEPLOY_TOKEN');
  await page.getByLabel('Value').fill('an old value');
  await page.getByLabel('Available to').selectOption('Deployments to production');
  await page.getByTestId('submit').click();
  await page.getByRole('alert').getByText('exists already').waitFor();
  await page.getByLabel('Name').fill('SSH_KEY');
  await page.getByLabel('Available to').selectOption('All runs except those of forks');
  await expectAccessible(page, 'secret-new-phone');
  await submit(page, 'Stored SSH_KEY');
  await page.getByRole('button', { name: 'Dismiss' }).click();
  await expectAccessible(page, 'repository-secrets-phone');

  const key = 'first line\nsecond line\n';
  await rowOf(page, 'SSH_KEY').getByTestId('replace-secret').click();
  await page.getByLabel('Value').fill(key);
  await submit(page, 'Stored SSH_KEY');
  const steps = [{ env: { KEY: `\${{ secrets.SSH_KEY }}` }, run: `test "$KEY" = '${key}'` }];
  const file = JSON.stringify({ name: 'Key', triggers: { push: {} }, steps });
  expect(await dashboard.statusOf((await push('key', 'Use a key', { '.orc/ci.yaml': file })).id)).toBe(
    'completed',
  );

  await rowOf(page, 'SSH_KEY').getByTestId('delete-secret').click();
  await submit(page, 'Deleted SSH_KEY');
  await rowOf(page, 'SSH_KEY').waitFor({ state: 'detached' });
});

test('an environment is created, edited without undoing another change, and removed', async () => {
  const page = await dashboard.open(PAGE);
  await page.getByTestId('new-environment').click();
  await page.getByLabel(/^Name/).fill('production');
  await page.getByLabel('Branches').fill('main, release/*');
  await page.getByLabel(/^Tags/).fill('v*');
  await page.getByTestId('submit').click();
  await page.getByRole('alert').getByText('exists already').waitFor();
  await page.getByLabel(/^Name/).fill('staging');
  await expectAccessible(page, 'environment-new');
  await submit(page, 'Saved staging');

  await rowOf(page, 'main, release/*, tag v*').getByTestId('edit-environment').click();
  await page.getByLabel(/^Tags/).fill('');
  await dashboard.call('PUT', `${API}/environments/staging`, { approvers: ['ann'] });
  await page.getByTestId('submit').click();
  await expect
    .poll(async () => (await dashboard.call('GET', `${API}/environments`)).items[1])
    .toMatchObject({ branches: ['main', 'release/*'], tags: [], approvers: ['ann'] });

  await rowOf(page, 'staging').getByTestId('remove-environment').click();
  await page.getByLabel('to confirm').fill('staging');
  await submit(page, 'Removed staging');
  await rowOf(page, 'staging').waitFor({ state: 'detached' });
});

test('a cache is listed and deleted', async () => {
  const page = await dashboard.open('caches');
  await rowOf(page, 'Shared').getByText('acme/shop/.orc/ci.yaml').waitFor();
  await expectAccessible(page, 'caches');
  await rowOf(page, 'Shared').getByTestId('delete-cache').click();
  await submit(page, 'Deleted the cache');
  await rowOf(page, 'Shared').waitFor({ state: 'detached' });
});

test('markup in branches, messages and names of tests stays text', async () => {
  const branch = '<img/class=injected>';
  const { id } = await push(branch, MARKUP, { broken: `${MARKUP.replaceAll('<', '&lt;')}\n` });
  const page = await dashboard.open(`runs/${id}`);
  await page.getByTestId('failed-tests').getByText(MARKUP).waitFor();
  await expectMarkupAsText(page);
  await page.getByRole('link', { name: branch }).click();
  await rowOf(page, branch).waitFor();
  await expectMarkupAsText(page);
});

test('an older commit is deployed again only after a question', async () => {
  await push('main', 'Change nothing');
  const { runId } = await dashboard.call('POST', `/runs/${deployed.id}/rerun`, { fromStep: 'deploy' });
  const page = await dashboard.open(`runs/${runId}`);
  await runAgain(page, 'retry');
  await page.getByRole('button', { name: 'Start it anyway' }).click();
  const forced = await shownRunId(page, runId);
  await page.getByRole('link', { name: 'acme/shop' }).click();
  await rowOf(page, 'production').getByRole('cell').nth(1).getByTitle(forced).waitFor();
});

test('a rerun asks before it rolls a deployment back', async () => {
  await push('main', 'Change nothing again');
  const page = await dashboard.open(`runs/${deployed.id}`);
  await runAgain(page, 'rerun');
  await page.getByLabel('Start from').selectOption('deploy');
  await page.getByTestId('submit').click();
  await page.getByRole('button', { name: 'Start it anyway' }).click();
  const forced = await shownRunId(page, deployed.id);
  await page.getByRole('link', { name: 'acme/shop' }).click();
  await rowOf(page, 'production').getByRole('cell').nth(1).getByTitle(forced).waitFor();
});

test('a file is started with its inputs, and found by its trigger, file and short commit', async () => {
  const release = {
    name: 'Release',
    inputs: { version: { type: 'string', required: true }, count: { type: 'integer', default: 1 } },
    triggers: { cron: [{ schedule: '0 3 1 1 *', inputs: { version: 'yearly' } }] },
    steps: [{ id: 'pause', delay: '1ms' }],
  };
  const { sha } = await push('main', 'Add a release', { '.orc/release.yaml': JSON.stringify(release) });
  const page = await dashboard.open(PAGE);
  await rowOf(page, '0 3 1 1 * UTC').waitFor();
  await page.getByTestId('run-repository').click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Workflow file').selectOption('.orc/release.yaml');
  await dialog.getByLabel('version').fill('3.10');
  await dialog.getByLabel('count').fill('2');
  await expectAccessible(page, 'repository-run');
  await page.getByTestId('submit').click();
  const { inputs } = await dashboard.call('GET', `/runs/${await shownRunId(page)}`);
  expect(inputs).toEqual({ version: '3.10', count: 2 });

  const runs = await dashboard.open(`runs?q=${sha.slice(0, 7)}`);
  await runs.getByTestId('run-count').getByText('2 runs').waitFor();
  await runs.getByLabel('Trigger').selectOption('Manual');
  await runs.getByLabel('Workflow', { exact: true }).selectOption('acme/shop/.orc/release.yaml');
  await runs.getByTestId('run-count').getByText('1 run').waitFor();
});

test('a schedule is paused and resumed on the page of its repository', async () => {
  const name = 'acme/shop/.orc/yearly.yaml:cron-1';
  const yearly = {
    name: 'Yearly',
    triggers: { cron: [{ schedule: '0 4 1 1 *' }] },
    steps: [{ id: 'pause', delay: '1ms' }],
  };
  await push('main', 'Add a schedule', { '.orc/yearly.yaml': JSON.stringify(yearly) });
  const isPaused = async () => (await dashboard.call('GET', `/schedules/${encodeURIComponent(name)}`)).paused;
  const page = await dashboard.open(PAGE);
  await page.getByRole('button', { name: `Pause ${name}` }).click();
  await rowOf(page, '0 4 1 1 * UTC').getByText('Paused').waitFor();
  expect(await isPaused()).toBe(true);
  await page.getByRole('button', { name: `Resume ${name}` }).click();
  await page.getByRole('button', { name: `Pause ${name}` }).waitFor();
  expect(await isPaused()).toBe(false);
});
