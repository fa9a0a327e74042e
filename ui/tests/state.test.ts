import type { Locator, Page } from 'playwright-core';
import { beforeAll, expect, test } from 'vitest';
import { expectAccessible, expectMarkupAsText, MARKUP } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard();

const set = (key: string, value: unknown, ttl?: string) =>
  dashboard.call('PUT', `/state/keys/${key}`, { value, ttl });
const entryOf = (key: string) =>
  dashboard.call('GET', `/state/keys/${key}`).catch((error: { code: string }) => error.code);
const valueOfKey = async (key: string) => (await entryOf(key)).value;
const tree = (page: Page) => page.getByRole('region', { name: 'Keys' });
const toast = (page: Page, text: string) => page.locator('.toast', { hasText: text });

/** The removed and the added lines, each with its sign. */
async function changedLines(within: Page | Locator): Promise<string[]> {
  const lines = await within.locator(':is(del, ins) > .diff-line').allTextContents();
  return lines.map((line) => line.replace(/^\d+(.) */, '$1'));
}

beforeAll(async () => {
  const database = { host: 'db-1.internal', pool: { max: 10, min: 2 }, port: 5432, tls: true };
  await set('config.database', database);
  await set('config.database', { ...database, pool: { max: 25, min: 2 } });
  await set('config.database', {
    ...database,
    host: 'db-2.internal',
    pool: { max: 25, min: 2 },
    replica: true,
  });
  const others = {
    'app.version': '2.4.1',
    'config.features.search': true,
    'config.workers': 20,
    owner: 'platform',
  };
  for (const [key, value] of Object.entries(others)) await set(key, value);
});

test('the tree leads to a key, any two versions are compared, and the link survives a reload', async () => {
  const page = await dashboard.open('state');
  await tree(page).getByRole('link', { name: 'config.' }).click();
  await tree(page).getByRole('link', { name: 'database' }).click();
  const newest = ['−"host": "db-1.internal",', '+"host": "db-2.internal",', '+"replica": true,'];
  await expect.poll(() => changedLines(page)).toEqual(newest);
  await expectAccessible(page, 'state');
  await page.getByLabel('Compare from').selectOption('1');
  await page.getByLabel('Compare to').selectOption('2');
  await page.reload();
  await expect.poll(() => changedLines(page)).toEqual(['−"max": 10,', '+"max": 25,']);
  await tree(page).getByRole('link', { name: 'workers' }).waitFor();
  const [removed, added] = [await page.locator('del').boundingBox(), await page.locator('ins').boundingBox()];
  expect(added?.y).toBe(removed?.y);
  await set('config.zone', 'eu');
  await tree(page).getByRole('link', { name: 'zone' }).waitFor();

  const phone = await dashboard.open('state?key=config.database', PHONE);
  await expect.poll(() => changedLines(phone)).toEqual(newest);
  await expectAccessible(phone, 'state-phone');
});

test('a snapshot is created, compared, restored after a dry run, and deleted', async () => {
  const page = await dashboard.open('state?tab=snapshots');
  await page.getByTestId('new-snapshot').click();
  await page.getByLabel('Name').fill('before-update');
  await page.getByLabel('Description').fill('Before the update to 2.5');
  await page.getByTestId('submit').click();
  await page.getByText('No key differs.').waitFor();
  await set('config.workers', 50);
  await dashboard.call('POST', '/state/snapshots', { name: 'halfway' });
  await set('app.version', '2.5.0');
  await set('config.timeout', '30s');
  await expect.poll(() => changedLines(page)).toEqual(['−"2.4.1"', '+"2.5.0"', '+"30s"', '−20', '+50']);
  await expectAccessible(page, 'state-snapshots');
  await page.getByLabel('Compare with').selectOption('Until halfway');
  await page.reload();
  await expect.poll(() => changedLines(page)).toEqual(['−20', '+50']);

  await page.getByTestId('restore-snapshot').click();
  await page.getByLabel('Only keys that start with').fill('config.');
  await page.getByTestId('submit').click();
  await expect.poll(() => changedLines(page.getByRole('dialog'))).toEqual(['−"30s"', '−50', '+20']);
  await expectAccessible(page, 'state-restore');
  await page.getByLabel('to confirm').fill('yes');
  await page.getByTestId('submit').click();
  await page.getByRole('alert').waitFor();
  expect(await valueOfKey('config.workers')).toBe(50);
  await page.getByLabel('to confirm').fill('restore');
  await page.getByTestId('submit').click();
  await toast(page, 'Restored 2 keys').waitFor();
  expect([await valueOfKey('config.workers'), await valueOfKey('app.version')]).toEqual([20, '2.5.0']);
  expect(await entryOf('config.timeout')).toBe('NOT_FOUND');

  await page.getByTestId('delete-snapshot').click();
  await page.getByTestId('submit').click();
  await toast(page, 'Deleted before-update').waitFor();
  expect((await dashboard.call('GET', '/state/snapshots')).items).toMatchObject([{ name: 'halfway' }]);
});

test('a new key keeps its digits and its expiry through an edit with a conflict', async () => {
  const page = await dashboard.open('state');
  await page.getByTestId('new-key').click();
  await page.getByRole('textbox', { name: /^Key/ }).fill('deploy.lock');
  const value = page.getByLabel('Value (JSON)');
  await value.fill('{ "run": 9007199254740993, "owner": ann }');
  await page.getByLabel('Expires after').fill('2h');
  await page.getByTestId('submit').click();
  await page.getByText('The value is not JSON').waitFor();
  await value.fill('{ "run": 9007199254740993, "owner": "ann" }');
  await page.getByTestId('submit').click();
  await page.getByTestId('delete-key').waitFor();
  expect((await entryOf('deploy.lock')).expiresAt).toBeDefined();

  await page.getByTestId('edit-key').click();
  const typed = (await value.inputValue()).replace('ann', 'cy');
  await value.fill(typed);
  await set('deploy.lock', { owner: 'bob' }, '5h');
  const { expiresAt } = await entryOf('deploy.lock');
  await page.getByTestId('submit').click();
  await page.getByText('is now at version 2').waitFor();
  expect(await changedLines(page.getByRole('dialog'))).toContain('+"owner": "bob"');
  expect([await value.inputValue(), await valueOfKey('deploy.lock')]).toEqual([typed, { owner: 'bob' }]);
  await expectAccessible(page, 'state-conflict');
  await page.getByTestId('submit').click();
  await toast(page, 'Wrote version 3').waitFor();
  const stored = await (await fetch(`${dashboard.urls[0]}/api/v1/state/keys/deploy.lock`)).text();
  expect(stored).toContain('{"run":9007199254740993,"owner":"cy"}');
  expect(Math.abs(Date.parse(JSON.parse(stored).expiresAt) - Date.parse(expiresAt))).toBeLessThan(60_000);

  await page.getByRole('button', { name: 'Restore version 2' }).waitFor();
  await page.getByRole('button', { name: 'Restore version 1' }).click();
  await page.getByRole('button', { name: 'Restore without expiry' }).click();
  await toast(page, 'as version 4').waitFor();
  expect((await entryOf('deploy.lock')).expiresAt).toBeUndefined();
});

test('an edit keeps the expiry although the clock of the browser is ahead, and keeps `1.0`', async () => {
  await dashboard.call('PUT', '/state/keys/lease', '{"value":[1.0,"old"],"ttl":"5m"}', {
    'content-type': 'application/json',
  });
  const { expiresAt } = await entryOf('lease');
  const page = await dashboard.open('state?key=lease');
  await page.clock.setSystemTime(Date.now() + 360_000);
  await page.reload();
  await page.getByTestId('edit-key').click();
  const value = page.getByLabel('Value (JSON)');
  await value.fill((await value.inputValue()).replace('old', 'new'));
  await page.getByTestId('submit').click();
  await toast(page, 'Wrote version 2').waitFor();
  const stored = await (await fetch(`${dashboard.urls[0]}/api/v1/state/keys/lease`)).text();
  expect(stored).toContain('[1.0,"new"]');
  expect(Math.abs(Date.parse(JSON.parse(stored).expiresAt) - Date.parse(expiresAt))).toBeLessThan(60_000);
});

test('a new key does not replace an existing one unasked', async () => {
  const page = await dashboard.open('state?prefix=owner');
  await page.getByTestId('new-key').click();
  await page.getByLabel('Value (JSON)').fill('"other"');
  await page.getByTestId('submit').click();
  await page.getByText('is now at version 1').waitFor();
  expect(await valueOfKey('owner')).toBe('platform');
});

test('restoring a version and deleting a key can be undone, unless the key has changed since', async () => {
  await set('mode', 'blue');
  await set('mode', null);
  const page = await dashboard.open('state?key=mode');
  const undo = (text: string) => toast(page, text).getByRole('button', { name: 'Undo' }).click();
  await page.getByRole('button', { name: 'Restore version 1' }).click();
  await expect.poll(() => valueOfKey('mode')).toBe('blue');
  await undo('Restored version 1');
  await page.getByRole('link', { name: 'Changes of version 4' }).waitFor();
  expect(await valueOfKey('mode')).toBe(null);

  await page.getByTestId('delete-key').click();
  await page.getByText('This key has no value.').waitFor();
  expect(await entryOf('mode')).toBe('NOT_FOUND');
  await undo('Deleted mode');
  await page.getByTestId('delete-key').waitFor();
  expect(await entryOf('mode')).toMatchObject({ value: null, version: 6 });

  await page.getByTestId('delete-key').click();
  await page.getByText('This key has no value.').waitFor();
  await set('mode', 'green');
  await undo('Deleted mode');
  await page.getByRole('alert').waitFor();
  expect(await valueOfKey('mode')).toBe('green');
});

test('a folder with many keys hides no other folder, and is listed in pages', async () => {
  const ops = Array.from({ length: 1000 }, (_, index) => ({
    op: 'set',
    key: `cache.${1000 + index}`,
    value: 0,
  }));
  await dashboard.call('POST', '/state/txn', { ops });
  const page = await dashboard.open('state');
  const link = (name: string) => tree(page).getByRole('link', { name, exact: true });
  await link('owner').waitFor();
  await link('config.').waitFor();
  await link('cache.').click();
  await link('More keys…').click();
  await link('cache.1100').waitFor();
  expect(await tree(page).locator('[data-row]').count()).toBe(101);
  await page.getByRole('searchbox').fill('cache.105');
  await expect.poll(() => tree(page).locator('[data-row]').count()).toBe(10);
  await page.getByRole('searchbox').fill('nothing');
  await page.getByText('No key starts with').waitFor();
});

test('markup in values, names and addresses stays text', async () => {
  const { id } = await dashboard.call('POST', '/state/snapshots', { name: MARKUP, description: MARKUP });
  await set('note', { [MARKUP]: 1 });
  await set('note', MARKUP);
  const page = await dashboard.open(`state?key=note&prefix=${encodeURIComponent(MARKUP)}`);
  await expect.poll(() => changedLines(page)).toContain(`+"${MARKUP}"`);
  await expectMarkupAsText(page);
  await page.goto(`${dashboard.urls[0]}/ui/state?tab=snapshots&snapshot=${id}`);
  await expect.poll(() => changedLines(page)).toEqual([`+"${MARKUP}"`]);
  await expectMarkupAsText(page);
});
