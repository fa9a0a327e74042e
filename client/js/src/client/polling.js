// Reads that take several requests: lists with pages, and waiting for a run or task to end.

import { OrcError } from '../errors.js';
import { backoff, checkTimeout, sleep } from '../time.js';

/** @import { Query } from './address.js' */
/** @import { Transport } from './transport.js' */

/** @typedef {{ signal?: AbortSignal }} ReadOptions */
/** @typedef {{ timeout?: number, signal?: AbortSignal }} WaitOptions Without `timeout`, there is no limit. */

const LONG_POLL_MAX = 20_000;
const END_STATUSES = ['completed', 'failed', 'cancelled', 'timed_out'];

/**
 * Yields the items of all pages.
 * @param {Transport} transport
 * @param {string} path
 * @param {Query & ReadOptions | ReadOptions} filter
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* listItems(transport, path, { signal, ...filter }) {
  let cursor;
  do {
    /** @type {{ items: unknown[], nextCursor?: string }} */
    const page = await transport.call('GET', path, { query: { limit: 500, ...filter, cursor }, signal });
    yield* page.items;
    cursor = page.nextCursor;
  } while (cursor);
}

/**
 * Returns the run or task at `path` once it has ended.
 * @param {Transport} transport
 * @param {string} path
 * @param {WaitOptions} options
 */
export async function waitForEnd(transport, path, { timeout = Number.POSITIVE_INFINITY, signal }) {
  checkTimeout(timeout);
  const deadline = performance.now() + timeout;
  for (;;) {
    const wait = Math.ceil(Math.min(Math.max(deadline - performance.now(), 0), LONG_POLL_MAX));
    const view = await transport.call('GET', `${path}/wait`, { query: { timeout: wait }, wait, signal });
    if (END_STATUSES.includes(view.status)) return view;
    if (performance.now() >= deadline) {
      const detail = `${view.id} is still ${view.status} after ${timeout} ms`;
      throw new OrcError('DEADLINE_EXCEEDED', detail, { retryable: true, hint: view.waitingFor?.detail });
    }
    // A node that is stopping answers at once.
    await sleep(backoff(1), signal);
  }
}
