// Steps on a page that several tests take.

import type { Page } from 'playwright-core';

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
