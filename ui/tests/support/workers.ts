// Real workers, and the steps that the tests of tasks and components share.

import type { Page } from 'playwright-core';
import { onTestFinished } from 'vitest';
import { Worker } from '../../../client/js/src/orchestrator/index.js';
import type { Dashboard } from './dashboard';

/** A worker of the JavaScript library that is removed after the test. Add its handlers, and start it. */
export function newWorker(dashboard: Dashboard, options: ConstructorParameters<typeof Worker>[1]): Worker {
  const worker = new Worker(dashboard.client, { drainTimeout: 100, onWarning() {}, ...options });
  onTestFinished(async () => {
    // The test may have left a task running, or deregistered the worker itself.
    await worker.stop().catch(() => {});
    await dashboard.call('DELETE', `/components/${worker.id}`).catch(() => {});
  });
  return worker;
}

/** A handler that works until its attempt is stopped. */
export function untilStopped(_task: unknown, { signal }: { signal: AbortSignal }): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
}

/** Submits the open dialog, and waits for the toast with this text. */
export async function submit(page: Page, result: string): Promise<void> {
  await page.getByTestId('submit').click();
  await page.getByTestId('toasts').getByText(result).waitFor();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

export function rowOf(page: Page, text: string) {
  return page.locator('[data-row]', { hasText: text });
}
