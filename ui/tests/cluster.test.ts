import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../client/js/tests/support/waiting.js';
import { expectAccessible } from './support/checks';
import { PHONE, useDashboard } from './support/dashboard';

const dashboard = useDashboard();

const card = (page: Page, id: string) => page.getByRole('region', { name: id });
const status = () => dashboard.call('GET', '/cluster');

test('the page names the node that answers, and shows the members, the checks and the JSON', async () => {
  const leader = await dashboard.cluster.leader();
  const page = await dashboard.open('cluster', { node: dashboard.cluster.nodes.get('node-2').url });
  await page.getByText(/as seen by node-2, \d+ s ago/).waitFor();
  await page.getByText('With 3 of 3 voters up, the cluster can lose 1 more node.').waitFor();
  await card(page, leader.id).locator('[data-status=leader]').waitFor();
  await expect.poll(() => card(page, 'node-3').innerText()).toMatch(/Term\s+\d.*Disk\s+\d.*Round trip\s+\d/s);
  await expectAccessible(page, 'cluster');

  await page.getByRole('link', { name: 'Health checks' }).click();
  await page.reload();
  await page.getByRole('cell', { name: 'Disk space', exact: true }).waitFor();
  await expectAccessible(page, 'cluster-health');
  await page.getByRole('link', { name: 'JSON' }).click();
  const { clusterId } = await status();
  expect(JSON.parse(await page.locator('pre').innerText())).toMatchObject({ clusterId, seenBy: 'node-2' });
});

test('leadership moves to the chosen node, and the page lists both terms', async () => {
  const before = (await dashboard.cluster.leader()).id;
  const next = before === 'node-3' ? 'node-2' : 'node-3';
  const page = await dashboard.open('cluster');
  await page.getByTestId('transfer').click();
  await page.getByLabel('New leader').selectOption(next);
  await page.getByTestId('submit').click();
  await page.getByText(`${next} is the leader now`).waitFor();
  await expect.poll(async () => (await status()).leader).toBe(next);
  const leaders = page.getByRole('table', { name: 'Terms' }).getByRole('cell', { name: 'node-' });
  await expect.poll(() => leaders.allTextContents()).toEqual([next, before]);
  await page.reload();
  await expect.poll(() => leaders.allTextContents()).toEqual([next, before]);
});

test('a snapshot is taken from a phone', async () => {
  const page = await dashboard.open('cluster', { ...PHONE, node: dashboard.cluster.nodes.get('node-1').url });
  await card(page, 'node-1').waitFor();
  await expectAccessible(page, 'cluster-phone');
  // A node that answers late is shown as down, without these fields.
  const first = async () => (await status()).nodes[0];
  const applied = await eventually(async () => (await first()).applied);
  await page.getByTestId('take-snapshot').click();
  await page.getByText('has a snapshot up to log entry').waitFor();
  await expect.poll(async () => (await first()).snapshot).toBeGreaterThanOrEqual(applied);
});

test('the page works without a majority, and recovers with the cluster', async () => {
  const { id } = await dashboard.cluster.leader();
  const survivor = dashboard.cluster.nodes.get(id === 'node-1' ? 'node-2' : 'node-1');
  const others = [...dashboard.cluster.nodes.values()].filter((node) => node !== survivor);
  const signalOthers = (signal: string) => others.map(({ pid }) => process.kill(pid, signal));
  onTestFinished(() => void signalOthers('SIGCONT'));
  signalOthers('SIGSTOP');
  const page = await dashboard.open('cluster', { node: survivor.url });
  await page.getByText('With 1 of 3 voters up, the cluster has no majority').waitFor();
  await card(page, id).locator('[data-status=down]').waitFor();
  expect(await page.getByTestId('transfer').getAttribute('aria-disabled')).toBe('true');
  await expectAccessible(page, 'cluster-no-majority');
  signalOthers('SIGCONT');
  await page.getByText('can lose 1 more node').waitFor();
});

test('a node joins with the command of the dialog, and is removed after its id is typed', async () => {
  await dashboard.cluster.leader();
  const folder = await mkdtemp(join(tmpdir(), 'orc-node-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const page = await dashboard.open('cluster');
  await page.getByTestId('add-node').click();
  await page.getByLabel('Empty data folder').fill(folder);
  await page.getByLabel('Client address').fill(await freeAddress());
  await page.getByLabel('Peer address').fill(await freeAddress());
  await expectAccessible(page, 'cluster-add');
  await page.getByTestId('submit').click();
  await page.getByText('node-4 has not joined').waitFor();
  const [, ...words] = (await page.locator('.command code').innerText()).split(/[\s\\]+/);
  const node = spawn(process.env.ORC_BIN ?? 'orc', words, { stdio: 'ignore' });
  const ended = once(node, 'close');
  onTestFinished(async () => void (node.kill('SIGKILL') && (await ended)));
  await expect.poll(async () => (await status()).nodes[3]?.role).toBe('follower');
  await page.getByTestId('submit').click();
  await page.getByText('node-4 is a voter').waitFor();

  await page.getByRole('button', { name: 'Remove node-4' }).click();
  await page.getByLabel('to confirm').fill('node-3');
  await page.getByTestId('submit').click();
  await page.getByRole('dialog').getByRole('alert').waitFor();
  expect((await status()).nodes).toHaveLength(4);
  await page.getByLabel('to confirm').fill('node-4');
  let isMoving = true;
  const json = {
    code: 'STORE_UNAVAILABLE',
    status: 503,
    detail: 'files are moving: 7 left',
    retryable: true,
  };
  await page.route('**/cluster/nodes/node-4', (route) =>
    isMoving ? route.fulfill({ status: 503, json }) : route.continue(),
  );
  await page.getByTestId('submit').click();
  await page.getByText('Files are moving: 7 left. Keep this dialog open.').waitFor();
  isMoving = false;
  await card(page, 'node-4').waitFor({ state: 'detached' });
  await expect.poll(async () => (await status()).nodes).toHaveLength(3);
});

async function freeAddress(): Promise<string> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return `127.0.0.1:${port}`;
}
