import { expect, test } from 'vitest';
import { expectAccessible } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard(1);

test('keys lead to every view, and the browser can go back', async () => {
  const page = await dashboard.open('');
  await page.getByRole('link', { name: 'Cluster' }).first().waitFor();
  const views = {
    r: 'Runs',
    w: 'Workflows',
    t: 'Tasks',
    k: 'Workers',
    m: 'Components',
    s: 'State',
    c: 'Cluster',
  };
  for (const [key, name] of Object.entries(views)) {
    await page.keyboard.type(`g${key}`);
    await page.getByRole('heading', { level: 1, name }).waitFor();
    await expect.poll(() => page.title()).toContain(`${name} · orc`);
  }
  await page.goBack();
  await page.getByRole('heading', { level: 1, name: 'State' }).waitFor();
  await page.keyboard.press('?');
  await page.getByRole('dialog', { name: 'Shortcuts' }).waitFor();
  await expectAccessible(page, 'shortcuts');
  await page.keyboard.press('Escape');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
});

test('the palette finds a workflow whose name has a dot, and the link survives a reload', async () => {
  await dashboard.call('PUT', '/workflows/team.deploy', {
    id: 'team.deploy',
    name: 'team.deploy',
    steps: [{ action: 'echo' }],
  });
  const page = await dashboard.open('settings');
  await page.getByRole('heading', { name: 'Settings' }).waitFor();
  await page.keyboard.press('Control+k');
  await page.getByRole('combobox', { name: 'A view' }).fill('team.d');
  await page.getByRole('option', { name: 'team.deploy' }).waitFor();
  await expectAccessible(page, 'palette');
  await page.keyboard.press('Enter');
  await page.waitForURL('**/ui/workflows/team.deploy');
  await page.reload();
  await page.getByRole('heading', { level: 1, name: 'team.deploy' }).waitFor();
});

test('an unknown address leads to the start page', async () => {
  const page = await dashboard.open('nothing/here', PHONE);
  await page.getByRole('heading', { name: 'Page not found' }).waitFor();
  await expectAccessible(page, 'not-found-phone');
  await page.getByRole('link', { name: 'Go to the start page' }).click();
  await page.getByRole('heading', { level: 1, name: 'Overview' }).waitFor();
});

test('the sections are in groups, which a phone shows on request', async () => {
  const page = await dashboard.open('', PHONE);
  const views = page.getByRole('navigation', { name: 'Views' });
  await expect.poll(() => views.getByRole('link').count()).toBe(4);
  await views.getByRole('button', { name: 'More' }).tap();
  await expect.poll(() => views.getByRole('link').count()).toBe(15);
  await expectAccessible(page, 'sections-phone');
  await views.getByRole('group', { name: 'Storage' }).getByRole('link', { name: 'Caches' }).tap();
  await page.getByRole('heading', { level: 1, name: 'Caches' }).waitFor();
  await expect.poll(() => views.getByRole('link').count()).toBe(4);
  await page.setViewportSize({ width: 1440, height: 900 });
  await expect
    .poll(() => views.locator('legend').allTextContents())
    .toEqual(['Execution', 'Storage', 'System']);
});
