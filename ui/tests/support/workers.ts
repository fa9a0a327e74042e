// Real workers for the tests of tasks and components.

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
