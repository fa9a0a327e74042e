import { expect, test } from 'vitest';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard(1, '--access', 'on');

const admin = (name: string) => dashboard.token({ name, roles: ['admin'] });
const tokensOf = async (name: string) => (await dashboard.call('GET', `/access/tokens?name=${name}`)).items;

test('an admin creates a token, sees its secret once, and revokes it', async () => {
  await dashboard.token({ name: 'build-worker', roles: ['worker'], actions: ['run'] });
  const page = await dashboard.open('settings', { token: await admin('ann') });
  await page.getByTestId('new-token').click();
  await page.getByRole('textbox', { name: /^Name/ }).fill('release-bot');
  await page.getByTestId('submit').click();
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await page.getByRole('checkbox', { name: /^developer/ }).check();
  await page.getByLabel('Expires after').fill('never');
  await page.getByRole('dialog').getByText('Limits', { exact: true }).click();
  await page.getByLabel('Only these workflows').fill('deploy.*, release');
  await expectAccessible(page, 'settings-new-token');
  await page.getByTestId('submit').click();
  const secret = await page.getByText(/^orct_/).innerText();
  await expectAccessible(page, 'settings-secret');
  await page.getByRole('button', { name: 'Done' }).click();
  await page.getByRole('cell', { name: 'workflows: deploy.*, release' }).waitFor();
  expect(await page.content()).not.toContain(secret);
  const [created] = await tokensOf('release-bot');
  expect(created).toMatchObject({
    roles: ['developer'],
    workflows: ['deploy.*', 'release'],
    createdBy: 'ann',
  });
  expect(created.expiresAt).toBeUndefined();
  await expectAccessible(page, 'settings');

  const bot = await dashboard.open('settings', { token: secret, ...PHONE });
  await bot.getByText('workflows: deploy.*, release').waitFor();
  expect(await bot.getByRole('heading', { name: 'Tokens' }).count()).toBe(0);
  await expectAccessible(bot, 'settings-phone');

  await page.getByRole('button', { name: 'Revoke release-bot' }).click();
  await page.getByTestId('submit').click();
  await page.getByRole('button', { name: 'Revoke release-bot' }).waitFor({ state: 'detached' });
  expect(await tokensOf('release-bot')).toEqual([]);
});

test('preferences take effect and survive a reload, and signing out ends the session', async () => {
  const token = await dashboard.token({ name: 'vic', roles: ['viewer'] });
  const page = await dashboard.open('settings', { token, timezoneId: 'Asia/Tokyo' });
  const choices = ['Dark', 'UTC', 'Compact', 'Off'].map((name) =>
    page.getByRole('radio', { name, exact: true }),
  );
  for (const choice of choices) await choice.check();
  await page.reload();
  for (const choice of choices) expect(await choice.isChecked()).toBe(true);
  expect(await page.evaluate(() => ({ ...document.documentElement.dataset }))).toEqual({
    theme: 'dark',
    density: 'compact',
  });
  expect(await page.locator('time').getAttribute('title')).toMatch(/ UTC$/);
  await page.keyboard.type('gr');
  expect(page.url()).toMatch(/\/settings$/);
  await page.getByTestId('show-shortcuts').click();
  await page.getByRole('dialog', { name: 'Shortcuts' }).waitFor();
  await page.keyboard.press('Escape');

  await page.getByTestId('sign-out').click();
  await page.getByRole('heading', { name: 'Sign in to orc' }).waitFor();
});

test('the links to the documentation lead to pages of the node', async () => {
  const page = await dashboard.open('settings', { token: await admin('dora') });
  for (const [name, text] of [
    ['Manual', 'orc'],
    ['API reference', 'Idempotency'],
    ['Licenses', 'preact'],
  ]) {
    const [opened] = await Promise.all([
      page.context().waitForEvent('page'),
      page.getByRole('link', { name }).click(),
    ]);
    await expect.poll(() => opened.locator('body').innerText()).toContain(text);
    await opened.close();
  }
});

test('a token that is limited to keys uses the state without a refused call', async () => {
  for (const key of ['team.a.size', 'other.size', 'flags.search', 'release']) {
    await dashboard.call('PUT', `/state/keys/${key}`, { value: 1 });
  }
  const token = await dashboard.token({
    name: 'kim',
    roles: ['developer'],
    keys: ['team.**', 'flags.*', 'release'],
  });
  const page = await dashboard.open('settings', { token });
  const refused: string[] = [];
  page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
  await page.getByRole('link', { name: 'State' }).click();
  const rows = page.getByRole('region', { name: 'Keys' }).getByRole('link');
  await expect.poll(() => rows.allTextContents()).toEqual(['team.a.', 'release']);
  await page.getByRole('searchbox').fill('flags.search');
  await page.getByRole('link', { name: 'flags.search' }).click();
  await page.getByTestId('delete-key').click();
  await page.getByText('This key has no value.').waitFor();
  await page.getByTestId('new-key').waitFor();
  expect(await page.getByRole('link', { name: 'Snapshots' }).count()).toBe(0);
  expect(refused).toEqual([]);
});

test('an admin sees who wrote the versions that the audit log has recorded', async () => {
  await dashboard.call('PUT', '/state/keys/audited', { value: 1 });
  await dashboard.call('PUT', '/access', { mode: 'on', audit: 'all' });
  const page = await dashboard.open('state?key=audited', { token: await admin('eve') });
  await page.getByTestId('edit-key').click();
  await page.getByLabel('Value (JSON)').fill('2');
  await page.getByTestId('submit').click();
  await page.getByRole('link', { name: 'Changes of version 2' }).waitFor();
  await page.getByTestId('show-writers').click();
  await expect.poll(() => page.locator('td:nth-child(3)').allTextContents()).toEqual(['eve', 'Not recorded']);
});

test('markup in the limits of a token stays text', async () => {
  await dashboard.token({ name: 'odd', roles: ['viewer'], workflows: [MARKUP] });
  await expectMarkupAsText(await dashboard.open('settings', { token: await admin('max') }));
});

test('on an open cluster, signing in shows the tokens', async () => {
  const token = await admin('olga');
  await dashboard.call('PUT', '/access', { mode: 'open' });
  const page = await dashboard.open('settings');
  await page.getByLabel('Token').fill(token);
  expect(await page.getByTestId('new-token').count()).toBe(0);
  await page.getByTestId('sign-in').click();
  await page.getByRole('button', { name: 'Revoke olga' }).waitFor();
});
