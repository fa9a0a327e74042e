// Steps on a page that several tests take.

import type { Page } from 'playwright-core';
import { expect } from 'vitest';

/** Buttons that change nothing in the cluster. */
const HARMLESS = /^(copy|export|download|log|select)-|-events?$|^(save-view|sign-out|show-shortcuts)$/;

/** Submits the open dialog, and waits for the toast with this text. */
export async function submit(page: Page, result: string): Promise<void> {
  await page.getByTestId('submit').click();
  await page.getByTestId('toasts').getByText(result).waitFor();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

export function rowOf(page: Page, text: string) {
  return page.locator('[data-row]', { hasText: text });
}

export function panelOf(page: Page, label: string) {
  return page.getByRole('region', { name: label, exact: true });
}

/** Waits until the page shows a run other than `old`. Returns its id. */
export async function shownRunId(page: Page, old?: string): Promise<string> {
  const idIn = ({ pathname }: URL) => /\/runs\/(run_\w+)$/.exec(pathname)?.[1];
  await page.waitForURL((url) => ![undefined, old].includes(idIn(url)));
  return idIn(new URL(page.url())) as string;
}

/** Picks an entry of the menu "Run again". */
export async function runAgain(page: Page, how: 'retry' | 'rerun' | 'rerun-from-step'): Promise<void> {
  await page.getByTestId('run-again').click();
  await page.getByTestId(how).click();
}

/** Opens a view, and returns the ids of its buttons that change something. */
export async function actionsOf(page: Page, view: string): Promise<string[]> {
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
