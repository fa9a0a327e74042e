// Signing in, and which buttons each token gets.

import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { expectAccessible } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';
import { Repository } from './support/repository';
import { actionsOf } from './support/steps';

const dashboard = useDashboard(3, '--access', 'on');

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

test('a token that is limited to repositories starts at those, and acts on their runs', async () => {
  const run = await connect('web/shop');
  const { page, refused } = await signIn({ name: 'web', roles: ['developer'], repos: ['web/*'] });
  const sections = await page.getByRole('navigation', { name: 'Views' }).getByRole('link').allInnerTexts();
  expect(sections.map((name) => name.trim())).toEqual([
    'Runs',
    'Repositories',
    'Agents',
    'Secrets',
    'Caches',
    'Settings',
  ]);
  await actionsOf(page, '');
  await page.getByRole('link', { name: 'web/shop' }).waitFor();
  expect(await actionsOf(page, 'repositories/web%2Fshop')).toEqual(['run-repository']);
  expect(await actionsOf(page, `runs/${run}`)).toContain('rerun');
  for (const view of ['secrets', 'caches', 'runs']) expect(await actionsOf(page, view)).toEqual([]);
  await page.locator(`a[href$="${run}"]`).waitFor();
  expect(refused).toEqual([]);
});

test('a visitor reads the log of a public run, and can sign in there', async () => {
  const run = await connect('open/lib', { public: true });
  const page = await dashboard.open(`runs/${run}`);
  const refused = new Set<string>();
  page.on(
    'response',
    (response) => response.status() === 401 && refused.add(new URL(response.url()).pathname),
  );
  expect(await actionsOf(page, `runs/${run}`)).toEqual([]);
  await page.getByText('expected 42').last().waitFor();
  await expectAccessible(page, 'public-run');
  expect([...refused]).toEqual(['/api/v1/access/me']);
  await page.getByRole('button', { name: 'Sign in' }).click();
  const { id, token } = await dashboard.call('POST', '/access/tokens', { name: 'eve', roles: ['developer'] });
  await page.getByLabel('Token').fill(token);
  await page.keyboard.press('Enter');
  await page.getByTestId('run-again').waitFor();

  // The browser keeps the cookie of an ended session.
  await dashboard.call('DELETE', `/access/tokens/${id}`);
  await page.setViewportSize(PHONE.viewport);
  await page.reload();
  await page.getByText('This run is public').waitFor();
  await expectAccessible(page, 'public-run-phone');
});

/** Connects a repository, and returns its failed run. */
async function connect(name: string, settings = {}): Promise<string> {
  const repository = new Repository();
  onTestFinished(() => repository.remove());
  const steps = [{ id: 'test', run: 'echo expected $((6 * 7)); exit 1' }];
  repository.commit('Add a test', {
    '.orc/ci.yaml': JSON.stringify({ name: 'CI', triggers: { push: {} }, steps }),
  });
  await dashboard.call('POST', '/repos', {
    url: repository.folder,
    name,
    settings: { poll: '1d', ...settings },
  });
  const failed = async () => (await dashboard.call('GET', `/runs?repo=${name}&status=failed`)).items[0]?.id;
  await expect.poll(failed).toBeDefined();
  return failed();
}

/** Returns the page, and a list that receives the calls which the cluster forbids. */
async function signIn(request: object) {
  const page = await dashboard.open('settings', { token: await dashboard.token(request) });
  const refused: string[] = [];
  page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
  return { page, refused };
}
