// People sign in through a real Gitea, and get the rights that they have there.

import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { removeTemporaryFolders, scope, startProgram, temporaryFolder } from '../../tests/interop/cluster.js';
import { startGitea } from '../../tests/interop/gitea/server.js';
import { freePorts } from '../../tests/interop/servers.js';
import { expectAccessible } from './support/checks';
import { Dashboard, PHONE } from './support/dashboard';
import { actionsOf, rowOf, runAgain, submit } from './support/steps';

const API = '/repos/acme%2Fshop';
const PAGE = 'repositories/acme%2Fshop';
const FILES = {
  '.orc/ask.yaml': '{ name: Ask, steps: [{ id: ask, approval: { prompt: "Go?" } }] }',
  '.orc/deploy.yaml':
    '{ name: Deploy, triggers: { push: { branches: [release] } }, steps: [{ environment: production, run: "true" }] }',
};

const dashboard = new Dashboard();
const programs = scope();
let gitea: Awaited<ReturnType<typeof startGitea>>;
let provider: object;

beforeAll(async () => {
  const [port] = await freePorts(1);
  dashboard.cluster.port = port;
  const flags = ['--access', 'on', '--set', `public-url=https://127.0.0.1:${port}`];
  [gitea] = await Promise.all([startGitea(programs), dashboard.start(2, flags)]);
  dashboard.otherUrls.push(gitea.url);

  const [shop, other] = await Promise.all(['shop', 'other'].map((name) => gitea.repository(name, FILES)));
  await gitea.call('POST', '/orgs', { username: 'acme' });
  await shop.transfer('acme');
  await shop.allow(await gitea.user('rita'), 'read');
  await shop.allow(await gitea.user('ada'), 'admin');
  await gitea.user('sam');
  await other.allow(await gitea.user('will'), 'read');
  const team = await gitea.call('POST', '/orgs/acme/teams', {
    name: 'writers',
    includes_all_repositories: true,
    units_map: { 'repo.code': 'write' },
  });
  await gitea.call('PUT', `/teams/${team.id}/members/will`);
  for (const { url } of [shop, other])
    await dashboard.call('POST', '/repos', { url, token: gitea.owner.token });
  await dashboard.call('PUT', `${API}/environments/production`, { approvers: ['user:Will'] });
  await dashboard.call('PUT', '/secrets/acme%2Fshop:KEY', { value: 'a value of the test' });

  const client = await gitea.call('POST', '/user/applications/oauth2', {
    name: 'orc',
    confidential_client: true,
    redirect_uris: [`${dashboard.urls[0]}/ui/sign-in/callback`],
  });
  provider = { url: gitea.url, clientId: client.client_id, clientSecret: client.client_secret };
  await dashboard.call('PUT', '/access/sign-in', provider);
});

afterAll(() => Promise.all([dashboard.stop(), programs.close()]).finally(removeTemporaryFolders));

test('a reader only reads, after a sign-in that begins on one node and ends on another', async () => {
  const view = `runs/${await waitingRun()}?step=ask`;
  const page = await dashboard.open(view, { node: dashboard.urls[1] });
  const posts: string[] = [];
  page.on('request', (request) => request.url().includes('/access/sign-in/') && posts.push(request.url()));
  await page.getByTestId('sign-in-provider').waitFor();
  await expectAccessible(page, 'sign-in-provider');
  await signIn(page, 'rita');
  await page.getByText('Signed in as user:rita').waitFor();
  expect(page.url()).toBe(`${dashboard.urls[0]}/ui/${view}`);
  expect(posts).toEqual([
    `${dashboard.urls[1]}/api/v1/access/sign-in/start`,
    `${dashboard.urls[0]}/api/v1/access/sign-in/finish`,
  ]);
  expect(await rightsOf(page)).toEqual({ buttons: [], calls: ['read'] });

  await actionsOf(page, 'settings');
  const cookies = await page.context().cookies();
  await page.getByTestId('sign-out').click();
  await page.getByTestId('sign-in-provider').waitFor();
  await page.context().addCookies(cookies);
  expect(await statusOf(page, 'GET', API)).toBe(401);
});

const BUTTONS_OF_WRITERS = ['approve', 'cancel', 'pause', 'reject', 'run-repository', 'signal', 'terminate'];

test('a member of a writing team runs and approves, but not where the member only reads', async () => {
  await dashboard.call('POST', `${API}/runs`, { ref: 'main', file: '.orc/deploy.yaml' });
  const foreign = await waitingRun('/repos/dev%2Fother');
  const page = await dashboard.open('');
  await signIn(page, 'will');
  const approvals = page.getByTestId('approval');
  const deployment = approvals.filter({ hasText: 'production' });
  await deployment.getByTestId('approve').waitFor();
  expect(await approvals.locator(`a[href*="${foreign}"]`).count()).toBe(0);
  await expectAccessible(page, 'repositories-member');
  await deployment.getByTestId('approve').click();
  await submit(page, 'Approved by user:will');
  expect(await actionsOf(page, `runs/${foreign}`)).toEqual([]);
  expect(await rightsOf(page)).toEqual({
    buttons: BUTTONS_OF_WRITERS,
    calls: ['read', 'run', 'approve', 'read the other repository'],
  });
  await actionsOf(page, 'settings');
  await page.getByText('dev/other: read', { exact: true }).waitFor();
  await expectAccessible(page, 'settings-member');
});

test('an administrator also manages secrets and environments, and may start at another host name', async () => {
  const node = dashboard.urls[1].replace('127.0.0.1', 'localhost');
  dashboard.otherUrls.push(node, dashboard.urls[0].replace('127.0.0.1', 'localhost'));
  const page = await dashboard.open(PAGE, { node });
  await signIn(page, 'ada');
  await rowOf(page, 'production').getByTestId('edit-environment').click();
  await page.getByLabel('Approvers').fill('user:ada');
  expect(await page.getByLabel('Reserved workers').count()).toBe(0);
  await page.getByLabel('Audience of').fill('sts.example.test');
  await submit(page, 'Saved production');
  await page.getByRole('button', { name: ':environment:production' }).waitFor();
  await expectAccessible(page, 'repository-administrator');
  await rowOf(page, 'production').getByText('user:ada', { exact: true }).waitFor();
  expect(await rightsOf(page)).toEqual({
    buttons: [
      ...BUTTONS_OF_WRITERS,
      ...['new-environment', 'edit-environment', 'remove-environment'],
      ...['new-secret', 'replace-secret', 'delete-secret'],
    ].sort(),
    calls: ['read', 'run', 'approve', 'set a secret', 'set an environment'],
  });
});

test('a writer is told who can roll a deployment back', async () => {
  await dashboard.call('PUT', `${API}/environments/production`, { approvers: [] });
  const deploy = async () => {
    const { runs } = await dashboard.call('POST', `${API}/runs`, { ref: 'main', file: '.orc/deploy.yaml' });
    await expect.poll(() => dashboard.statusOf(runs[0])).toBe('completed');
    return runs[0];
  };
  const older = await deploy();
  await gitea.call('POST', '/repos/acme/shop/contents/newer', { content: btoa('newer') });
  await deploy();
  const { runId } = await dashboard.call('POST', `/runs/${older}/rerun`, {});
  const page = await dashboard.open(`runs/${runId}`);
  await gitea.user('wanda');
  await gitea.call('PUT', '/repos/acme/shop/collaborators/wanda', { permission: 'write' });
  await signIn(page, 'wanda');
  await runAgain(page, 'retry');
  await page.getByText('Only an administrator of the repository').waitFor();
  expect(await page.getByTestId('submit').isDisabled()).toBe(true);

  await page.goto(page.url().replace(runId, older));
  await runAgain(page, 'rerun');
  await page.getByTestId('submit').click();
  await page.getByText('Only an administrator of the repository').waitFor();
  expect(await page.getByTestId('submit').isDisabled()).toBe(true);
});

test('a stranger gets the reason, and no session', async () => {
  const page = await dashboard.open(PAGE, PHONE);
  await signIn(page, 'sam');
  await page.getByRole('alert').getByText(/sam/).first().waitFor();
  await expectAccessible(page, 'sign-in-refused-phone');
  expect(page.url()).not.toContain('code=');
  expect(await statusOf(page, 'GET', '/access/me')).toBe(401);
  expect(await allowedCalls(page, await waitingRun())).toEqual([]);
});

test('an old sign-in is repeated before an approval', async () => {
  const page = await dashboard.open(`runs/${await waitingRun()}`);
  // The test cannot wait for an hour, so the page gets an earlier time.
  await page.route('**/access/me', async (route) => {
    const response = await route.fetch();
    await route.fulfill({
      response,
      json: { ...(await response.json()), signedInAt: '2020-01-01T00:00:00Z' },
    });
  });
  await signIn(page, 'will');
  await page.getByTestId('approve').click();
  await page.unrouteAll({ behavior: 'wait' });
  await expectAccessible(page, 'sign-in-again');
  await Promise.all([
    page.waitForResponse('**/sign-in/finish'),
    page.getByRole('button', { name: 'Sign in again' }).click(),
  ]);
  await page.getByTestId('approve').click();
  await submit(page, 'Approved by user:will');
});

test('`orc login` gets its code after a confirmation', async () => {
  const env = { HOME: temporaryFolder(), ORC_CA: dashboard.ca };
  const orc = (...words: string[]) => startProgram(programs, process.env.ORC_BIN, words, { env });
  const login = orc('login', dashboard.urls[0], '--browser');
  await expect.poll(() => login.output).toMatch(/challenge=\S+\s/);
  const page = await dashboard.open(/https:\S+challenge=\S+/.exec(login.output)[0], PHONE);
  await signIn(page, 'rita');
  await page.getByText('user:rita').waitFor();
  await expectAccessible(page, 'login-phone');
  await page.getByTestId('confirm-login').click();
  login.child.stdin.end(`${await page.locator('.command code').textContent()}\n`);
  expect(await login.exited, login.output).toBe(0);
  await expectAccessible(page, 'login-code-phone');
  const list = orc('repo', 'list');
  expect(await list.exited, list.output).toBe(0);
  expect(list.stdout).toContain('acme/shop');
  expect(list.stdout).not.toContain('dev/other');
});

test('a wrong client secret and a stopped provider are named, and a token still works', async () => {
  await dashboard.call('PUT', '/access/sign-in', { ...provider, clientSecret: 'a wrong secret' });
  const page = await dashboard.open('');
  await signIn(page, 'rita');
  await page
    .getByRole('alert')
    .getByText(/secret/)
    .first()
    .waitFor();
  await gitea.stop();
  await page.getByTestId('sign-in-provider').click();
  await page.locator('form').getByRole('alert').getByText(`${gitea.port}`).first().waitFor();
  await expectAccessible(page, 'sign-in-failed');
  await page.getByLabel('Token').fill(await dashboard.token({ name: 'ann', roles: ['viewer'] }));
  await page.keyboard.press('Enter');
  await page.getByText('Signed in as ann').waitFor();
});

const consented = new Set<string>();

/** Goes through the pages of Gitea, which asks each person for consent once. */
async function signIn(page: Page, login: string): Promise<void> {
  // Its forms work without its scripts and styles, which take seconds to load.
  await page.route(`${gitea.url}/assets/**`, (route) => route.fulfill({ contentType: 'text/javascript' }));
  await page.getByTestId('sign-in-provider').click();
  await page.locator('#user_name').fill(login);
  await page.locator('#password').fill(gitea.password);
  await page.keyboard.press('Enter');
  if (!consented.has(login)) await page.locator('#authorize-app').click();
  consented.add(login);
}

async function waitingRun(repo = API): Promise<string> {
  // The new run would queue behind an earlier one.
  const { items } = await dashboard.call('GET', '/runs?workflow=acme/shop/.orc/ask.yaml');
  for (const { id, endedAt } of items)
    if (!endedAt) await dashboard.call('POST', `/runs/${id}/terminate`, {});
  const [id] = (await dashboard.call('POST', `${repo}/runs`, { ref: 'main', file: '.orc/ask.yaml' })).runs;
  await expect.poll(() => dashboard.statusOf(id)).toBe('waiting');
  return id;
}

/** The buttons that the views offer, and the calls that the cluster accepts from this browser. */
async function rightsOf(page: Page) {
  const run = await waitingRun();
  const [buttons, refused]: string[][] = [[], []];
  page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
  for (const view of [PAGE, `${PAGE}?tab=secrets`, `runs/${run}`])
    buttons.push(...(await actionsOf(page, view)));
  expect(refused).toEqual([]);
  return { buttons: [...new Set(buttons)].sort(), calls: await allowedCalls(page, run) };
}

async function allowedCalls(page: Page, run: string): Promise<string[]> {
  const { approvalId } = (await dashboard.call('GET', `/runs/${run}`)).steps[0];
  const calls: Record<string, [string, string, object?]> = {
    read: ['GET', `/runs/${run}/logs`],
    run: ['POST', `${API}/runs`, { ref: 'main', file: '.orc/ask.yaml' }],
    approve: ['POST', `/approvals/${approvalId}/approve`, {}],
    'set a secret': ['PUT', '/secrets/acme%2Fshop:KEY', { value: 'another value' }],
    'set an environment': ['PUT', `${API}/environments/production`, { branches: ['main'] }],
    'reserve workers': ['PUT', `${API}/environments/production`, { workers: 'prod' }],
    'change the settings': ['PATCH', API, { public: true }],
    'read the other repository': ['GET', '/repos/dev%2Fother'],
    'run the other repository': ['POST', '/repos/dev%2Fother/runs', { ref: 'main' }],
    'set a secret of the cluster': ['PUT', '/secrets/KEY', { value: 'another value' }],
    'read the cluster': ['GET', '/cluster'],
    'create a token': ['POST', '/access/tokens', { name: 'own', roles: ['viewer'] }],
  };
  const allowed = [];
  for (const [name, call] of Object.entries(calls)) {
    const status = await statusOf(page, ...call);
    if (status < 300) allowed.push(name);
    else expect([401, 403], name).toContain(status);
  }
  return allowed;
}

function statusOf(page: Page, method: string, path: string, body?: object): Promise<number> {
  const init = { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const call = async ({ path, init }) => {
    const response = await fetch(`/api/v1${path}`, { ...init, signal: AbortSignal.timeout(30_000) });
    await response.text();
    return response.status;
  };
  return page.evaluate(call, { path, init });
}
