import type { Page } from 'playwright-core';
import { expect, onTestFinished, test } from 'vitest';
import { expectAccessible } from './support/checks';
import { Dashboard } from './support/dashboard';
import { SeparateHosts } from './support/separate-hosts';
import { runAgain } from './support/steps';

const TWO_GATES = {
  name: 'Two gates',
  steps: [
    { id: 'first', wait: { signal: 'first' } },
    { id: 'second', wait: { signal: 'second' } },
  ],
};
/** Shorter than the interval at which a page loads again without an event. */
const BY_EVENT = { timeout: 10_000 };

test('a run continues on another node after the leader that served its page is killed', async () => {
  const dashboard = await start(new Dashboard(), 3, '--restart-delay', '10m');
  await checkRunContinues(dashboard);
});

test('the session continues on another host', async () => {
  const dashboard = await start(new Dashboard(new SeparateHosts()), 3);
  await checkRunContinues(dashboard, await dashboard.token({ name: 'ann', roles: ['developer'] }));
});

test('the stream resumes on another node without a gap or a duplicate', async () => {
  const dashboard = await start(new Dashboard(), 3, '--restart-delay', '10m');
  const leader = await dashboard.cluster.leader();
  const page = await dashboard.open('events?types=tick.*', { node: leader.url[0] });
  await streamNode(page);
  const ticks = Array.from({ length: 12 }, (_, number) => `tick.${number}`);
  for (const type of ticks) {
    if (type === 'tick.4') await dashboard.cluster.kill(leader);
    await dashboard.call('POST', '/events', { type });
  }
  const shown = async () =>
    (await page.locator('main [data-row]').allInnerTexts()).map((row) => /tick\.\d+/.exec(row)?.[0]).sort();
  await expect.poll(shown).toEqual(ticks.sort());
});

test('a page leaves a node that has frozen', async () => {
  const dashboard = await start(new Dashboard(), 3);
  const leader = await dashboard.cluster.leader();
  const runId = await dashboard.run({ definition: TWO_GATES }, 'waiting');
  const page = await dashboard.open(`runs/${runId}`, { node: leader.url[0] });
  expect(await streamNode(page)).toBe(leader.id);
  process.kill(leader.pid, 'SIGSTOP');
  onTestFinished(() => void process.kill(leader.pid, 'SIGCONT'));
  await expect.poll(() => streamNode(page)).not.toBe(leader.id);
  await dashboard.call('POST', `/runs/${runId}/cancel`);
  await expect.poll(() => page.title(), BY_EVENT).toMatch(/^Cancelled/);
});

test('a page says that no node answers, and recovers by itself', async () => {
  const dashboard = await start(new Dashboard(), 1, '--restart-delay', '5s');
  const runId = await dashboard.run({ definition: TWO_GATES }, 'waiting');
  const page = await dashboard.open(`runs/${runId}`);
  await streamNode(page);
  await dashboard.cluster.kill(await dashboard.cluster.leader());
  const banner = page.getByText('No node answers. The last answer came');
  await banner.waitFor();
  await banner.waitFor({ state: 'detached' });
  await streamNode(page);
  await dashboard.call('POST', `/runs/${runId}/cancel`);
  await expect.poll(() => page.title(), BY_EVENT).toMatch(/^Cancelled/);
});

test('no page shows old health as current after the majority is lost', async () => {
  const dashboard = await start(new Dashboard(), 3);
  const leader = await dashboard.cluster.leader();
  await dashboard.run({ definition: TWO_GATES }, 'waiting');
  const page = await dashboard.open('', { node: leader.url[0] });
  const badge = () => page.getByTestId('page-status').innerText();
  await expect.poll(badge).toBe('Healthy');
  const others = [...dashboard.cluster.nodes.values()].filter(({ pid }) => pid !== leader.pid);
  const signalOthers = (signal: string) => others.map(({ pid }) => process.kill(pid, signal));
  onTestFinished(() => void signalOthers('SIGCONT'));
  signalOthers('SIGSTOP');

  await expect.poll(badge).toBe('Unknown');
  await page.getByRole('link', { name: 'Leader Unknown' }).waitFor();
  await page.getByTestId('outdated').waitFor();
  await page.getByText('The data below may be outdated').waitFor();
  await expectAccessible(page, 'overview-no-majority');
  await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: 'Workflows' }).click();
  await page.getByText('Waiting for the cluster…').waitFor();
  await page.getByText('With 1 of 3 voters up, the cluster has no majority').waitFor();

  signalOthers('SIGCONT');
  await page.getByText('The data below may be outdated').waitFor({ state: 'detached' });
  await page.getByTestId('outdated').waitFor({ state: 'detached' });
});

test('a tab has one stream, whichever views it shows', async () => {
  const dashboard = await start(new Dashboard(), 1);
  const page = await dashboard.open('settings');
  const open = new Set();
  page.on('request', (request) => request.url().includes('/stream') && open.add(request));
  page.on('requestfailed', (request) => open.delete(request));
  for (const name of ['Overview', 'Runs', 'Workflows', 'Tasks', 'Workers', 'Components', 'State', 'Events']) {
    await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name }).click();
    await page.getByRole('heading', { level: 1, name }).waitFor();
    await streamNode(page);
    await expect.poll(() => open.size, { message: name }).toBe(1);
  }
});

async function checkRunContinues(dashboard: Dashboard, token?: string): Promise<void> {
  const leader = await dashboard.cluster.leader();
  const runId = await dashboard.run({ definition: TWO_GATES }, 'waiting');
  const page = await dashboard.open(`runs/${runId}`, { node: leader.url[0], token });
  expect(await streamNode(page)).toBe(leader.id);
  const loadedAt = await page.evaluate(() => performance.timeOrigin);

  await dashboard.cluster.kill(leader);
  await dashboard.call('POST', `/runs/${runId}/signals/first`, {});
  await page
    .getByRole('link', { name: /^first, completed/i })
    .first()
    .waitFor();
  await expect.poll(() => streamNode(page)).not.toBe(leader.id);
  await dashboard.call('POST', `/runs/${runId}/signals/second`, {});
  await expect.poll(() => page.title(), BY_EVENT).toMatch(/^Completed/);

  // Writes and other views work too, although the page's own node is still down.
  await runAgain(page, 'rerun');
  await page.getByTestId('submit').click();
  await expect.poll(() => page.title()).toMatch(/^Waiting/);
  await page.keyboard.type('gc');
  await page.locator('[data-status=down]').first().waitFor();
  expect(await page.evaluate(() => performance.timeOrigin)).toBe(loadedAt);
}

/** Waits until the stream is open, and returns the name of its node. */
async function streamNode(page: Page): Promise<string> {
  return (await page.getByText(/^Live from /).innerText()).replace('Live from ', '');
}

async function start(dashboard: Dashboard, nodeCount: number, ...flags: string[]): Promise<Dashboard> {
  onTestFinished(() => dashboard.stop());
  await dashboard.start(nodeCount, flags);
  return dashboard;
}
