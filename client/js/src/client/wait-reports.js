// Tells the cluster that a handler waits for a task or a run while it holds its slot. The cluster reports handlers
// that block each other in this way.

import { createAsyncStorage } from '../platform/index.js';
import { after } from '../time.js';

/** A shorter wait is not reported. */
const FIRST_REPORT = 1000;
/** The pause after a failed report, as on a node without the route. */
const FAILURE_PAUSE = 10_000;

/** @type {import('node:async_hooks').AsyncLocalStorage<WaitReporter> | undefined} */
const reporters = createAsyncStorage();

/** Reports the waits of one attempt. */
class WaitReporter {
  #post;
  /** Oldest first. @type {Set<{ id: string }>} */
  #waits = new Set();
  /** Set while a report is due or on its way. @type {(() => void) | undefined} */
  #cancel;

  /** @param {(id: string) => Promise<{ againAfter: number }>} post */
  constructor(post) {
    this.#post = post;
  }

  /** @param {string} id */
  begin(id) {
    const wait = { id };
    this.#waits.add(wait);
    if (!this.#cancel) this.#reportAfter(FIRST_REPORT);
    return () => {
      this.#waits.delete(wait);
      if (this.#waits.size > 0) return;
      this.#cancel?.();
      this.#cancel = undefined;
    };
  }

  /** @param {number} delay */
  #reportAfter(delay) {
    const cancel = after(delay, async () => {
      const [{ id }] = this.#waits;
      const { againAfter } = await this.#post(id).catch(() => ({ againAfter: FAILURE_PAUSE }));
      if (this.#cancel === cancel) this.#reportAfter(againAfter);
    });
    this.#cancel = cancel;
  }
}

/**
 * Calls a handler, whose waits are then reported through `post`.
 * @template T
 * @param {(id: string) => Promise<{ againAfter: number }>} post
 * @param {() => T} handler
 */
export function withWaitReports(post, handler) {
  return reporters ? reporters.run(new WaitReporter(post), handler) : handler();
}

/**
 * Outside a handler, this does nothing.
 * @param {string} id The awaited task or run.
 * @returns {(() => void) | undefined} Ends the wait.
 */
export function beginWait(id) {
  return reporters?.getStore()?.begin(id);
}
