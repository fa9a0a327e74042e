// Signing in, and which buttons each token gets.

import type { Page } from 'playwright-core';
import { beforeAll, expect, test } from 'vitest';
import { expectAccessible } from './support/checks';
import { useDashboard } from './support/dashboard';

const dashboard = useDashboard(3, '--access', 'on');

/** Buttons that change nothing in the cluster. */
const HARMLESS = /^(copy|export|download|log|select)-|-events?$|^(save-view|sign-out|show-shortcuts)$/;

let waiting: string;
let ended: string;

beforeAll(async () => {
  await dashboard.apply(
    '{ id: deploy.web, name: Deploy, steps: [{ id: ask, approval: { prompt: "Go?" } }] }',
  );
  await dashboard.apply('{ id: other, name: Other, steps: [{ action: echo }] }');
  await dashboard.call('PUT', '/state/keys/app.version', { value: 1 });
  await dashboard.call('POST', '/state/snapshots', {});
  waiting = await dashboard.run({ workflow: 'deploy.web' }, 'waiting');
  ended = await dashboard.run({ workflow: 'other' }, 'completed');
});

test('a link leads through the sign-in to an approval, and scripts cannot read the session', async () => {
  const runId = await dashboard.run({ workflow: 'deploy.web' }, 'waiting');
  const { items } = await dashboard.call('GET', '/approvals');
  const page = await dashboard.open(items.find((approval) => approval.runId === runId).url);
  await page.getByLabel('Token').fill(`orct_${'x'.repeat(48)}`);
  await page.keyboard.press('Enter');
  await page.getByRole('alert').waitFor();
  await expectAccessible(page, 'sign-in');

  await page.getByLabel('Token').fill(` ${await dashboard.token({ name: 'ann', roles: ['approver'] })} `);
  await page.keyboard.press('Enter');
  await page.getByTestId('approve').first().click();
  await page.getByTestId('submit').click();
  await expect.poll(() => dashboard.statusOf(runId)).toBe('completed');
  expect((await dashboard.call('GET', `/runs/${runId}`)).steps[0].output).toMatchObject({ by: 'ann' });
  const readable = () => JSON.stringify([document.cookie, { ...localStorage }, { ...sessionStorage }]);
  expect(await page.evaluate(readable)).not.toMatch(/orc[ts]_/);
});

test('a revoked token leads back to the sign-in', async () => {
  const { id, token } = await dashboard.call('POST', '/access/tokens', { name: 'bob', roles: ['viewer'] });
  const page = await dashboard.open('runs', { token });
  await dashboard.call('DELETE', `/access/tokens/${id}`);
  await page.getByRole('heading', { name: 'Sign in to orc' }).waitFor();
});

test('a viewer gets no button that changes anything, and no call of a view is refused', async () => {
  const { page, refused } = await signIn({ name: 'viewer', roles: ['viewer'] });
  const views = [
    ...['', 'runs', `runs/${waiting}?step=ask`, `runs/${ended}`, 'workflows', 'workflows/other'],
    ...['repositories', 'hooks', 'secrets', 'caches'],
    ...['tasks', 'workers', 'workers/dev-worker', 'components?component=dev-worker'],
    ...['state?key=app.version', 'state?tab=snapshots', 'events', 'cluster', 'settings'],
  ];
  for (const view of views) expect(await actionsOf(page, view), view).toEqual([]);
  expect(refused).toEqual([]);
});

test.each([
  ['approver', ['approve', 'reject'], []],
  ['developer', ['cancel', 'pause', 'signal', 'terminate'], ['rerun', 'rerun-from-step', 'run-again']],
  [
    'operator',
    ['cancel', 'pause', 'signal', 'terminate'],
    ['delete', 'rerun', 'rerun-from-step', 'run-again'],
  ],
])('the role %s gets exactly its buttons', async (role, onWaiting, onEnded) => {
  const { page } = await signIn({ name: role, roles: [role] });
  expect(await actionsOf(page, `runs/${waiting}`)).toEqual(onWaiting);
  expect(await actionsOf(page, `runs/${ended}`)).toEqual(onEnded);
  expect((await actionsOf(page, 'cluster')).includes('transfer')).toBe(role === 'operator');
});

test('a token that is limited to workflows sees and acts on only those', async () => {
  const { page, refused } = await signIn({ name: 'ci', roles: ['developer'], workflows: ['deploy.*'] });
  const sections = await page.getByRole('navigation', { name: 'Views' }).getByRole('link').allInnerTexts();
  expect(sections.map((name) => name.trim())).toEqual(['Runs', 'Workflows', 'Settings']);
  expect(await actionsOf(page, `runs/${waiting}`)).toContain('cancel');
  expect(await actionsOf(page, 'workflows/deploy.web')).toContain('start-run');
  for (const view of ['', 'runs', 'workflows', 'runs?workflow=deploy.web']) await actionsOf(page, view);
  await page.locator(`a[href$="${waiting}"]`).waitFor();
  expect(refused).toEqual([]);
  expect(await actionsOf(page, `runs/${ended}`)).toEqual([]);
  await page.getByRole('alert').first().waitFor();
});

test('a token that is limited to keys starts at its keys', async () => {
  const { page, refused } = await signIn({ name: 'app', roles: ['developer'], keys: ['app.**'] });
  await actionsOf(page, '');
  await page.getByRole('heading', { level: 1, name: 'State' }).waitFor();
  expect(await actionsOf(page, 'state?key=app.version')).toEqual(['delete-key', 'edit-key', 'new-key']);
  expect(refused).toEqual([]);
});

/** Returns the page, and a list that receives the calls which the cluster forbids. */
async function signIn(request: object) {
  const page = await dashboard.open('settings', { token: await dashboard.token(request) });
  const refused: string[] = [];
  page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
  return { page, refused };
}

/** Opens a view, and returns the ids of its buttons that change something. */
async function actionsOf(page: Page, view: string): Promise<string[]> {
  const loading = new Set();
  page.on('request', (request) => request.url().includes('/stream') || loading.add(request));
  page.on('requestfinished', (request) => loading.delete(request));
  page.on('requestfailed', (request) => loading.delete(request));
  await page.goto(new URL(`/ui/${view}`, page.url()).href);
  await page.getByRole('heading', { level: 1 }).waitFor();
  await expect.poll(async () => (await page.locator('[aria-busy=true]').count()) + loading.size).toBe(0);
  const buttons = page.locator('main button.button[data-testid]');
  const ids = await buttons.evaluateAll((all) => all.map((button) => button.dataset.testid));
  return [...new Set(ids)].filter((id) => !HARMLESS.test(id)).sort();
}
