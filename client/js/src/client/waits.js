// Any number of waits for runs and tasks, on a bounded number of connections. See decision 053.

import { OrcError } from '../errors.js';
import { isNode } from '../platform/index.js';
import { after, backoff, checkTimeout, onAbort, sleep } from '../time.js';
import { Slots } from './slots.js';
import { beginWait } from './wait-reports.js';

/** @import { WaitOptions } from './polling.js' */
/** @import { Transport } from './transport.js' */

const END_STATUSES = ['completed', 'failed', 'cancelled', 'timed_out'];
const LONG_POLL_MAX = 20_000;
/** A browser has only six connections to a node. */
const LONG_POLLS_MAX = isNode ? 4 : 1;
const READS_MAX = 6;
const IDS_MAX = 10_000;
/** How long a node holds the shared call of each lane. The short lane covers the ids that the long one lacks. */
const HOLD = { long: 5000, short: 100 };
/** Limits how many ids a node must look up in a second. */
const PAUSE_PER_ID = 0.02;
/** After a failed shared call, as on a node without the route, each wait reads for itself after this time. */
const FALLBACK_PAUSE = 500;

export class Waits {
  #transport;
  #count = 0;
  #longPollCount = 0;
  #reads = new Slots(READS_MAX);
  /** The functions that wake the waits without a long poll, by id. @type {Map<string, Set<() => void>>} */
  #parked = new Map();
  /** The ids in the call of the long lane. @type {Set<string>} */
  #held = new Set();
  /** The lanes that are running. @type {Map<keyof typeof HOLD, AbortController>} */
  #lanes = new Map();
  /** The error of the last call, if that call found no working node. @type {OrcError | undefined} */
  #outage;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * Returns the run or task at `path` once it has ended.
   * @param {string} id
   * @param {string} path
   * @param {WaitOptions} options
   */
  async untilEnd(id, path, { timeout = Number.POSITIVE_INFINITY, signal }) {
    checkTimeout(timeout);
    const deadline = performance.now() + timeout;
    this.#count++;
    const endWait = beginWait(id);
    try {
      for (;;) {
        const view = await this.#next(id, `${path}/wait`, Math.max(deadline - performance.now(), 0), signal);
        if (END_STATUSES.includes(view.status)) return view;
        if (performance.now() >= deadline) {
          const detail = `${view.id} is still ${view.status} after ${timeout} ms`;
          throw new OrcError('DEADLINE_EXCEEDED', detail, { retryable: true, hint: view.waitingFor?.detail });
        }
        // A node that is stopping answers at once.
        await sleep(backoff(1), signal);
      }
    } finally {
      endWait?.();
      // A shared call would keep the process alive.
      if (--this.#count === 0) this.#stopLanes();
    }
  }

  /**
   * Reads the run or task when it may have ended, or when the time is over.
   * @param {string} id
   * @param {string} target
   * @param {number} remaining
   * @param {AbortSignal} [signal]
   */
  async #next(id, target, remaining, signal) {
    signal?.throwIfAborted();
    const read = (/** @type {number} */ wait) =>
      this.#transport.call('GET', target, { query: { timeout: wait }, wait, signal });
    if (this.#longPollCount < LONG_POLLS_MAX) {
      this.#longPollCount++;
      return read(Math.ceil(Math.min(remaining, LONG_POLL_MAX))).finally(() => this.#longPollCount--);
    }
    const known = this.#outage;
    await this.#park(String(id), remaining, signal);
    signal?.throwIfAborted();
    return this.#reads.run(async () => {
      // Each queued read would otherwise use up its timeout in turn.
      if (this.#outage && this.#outage !== known) throw this.#outage;
      return this.#record(read(0));
    }, signal);
  }

  /**
   * @param {string} id
   * @param {number} remaining
   * @param {AbortSignal} [signal] Has not aborted yet.
   */
  #park(id, remaining, signal) {
    return new Promise((resolve) => {
      const waits = this.#parked.get(id) ?? new Set();
      const wake = () => {
        cancelTimer();
        forget();
        waits.delete(wake);
        if (waits.size === 0) this.#parked.delete(id);
        resolve(undefined);
      };
      const cancelTimer = after(remaining, wake);
      const forget = onAbort(signal, wake);
      this.#parked.set(id, waits.add(wake));
      this.#runLane('long');
      this.#runLane('short');
    });
  }

  /** @param {keyof typeof HOLD} lane */
  async #runLane(lane) {
    if (this.#lanes.has(lane)) return;
    const life = new AbortController();
    this.#lanes.set(lane, life);
    // The waits that one loop begins share the first call.
    await Promise.resolve();
    while (!life.signal.aborted) {
      const all = [...this.#parked.keys()];
      const ids = lane === 'long' ? all.slice(0, IDS_MAX) : all.filter((id) => !this.#held.has(id));
      if (lane === 'long') this.#held = new Set(ids);
      if (ids.length === 0) return void this.#lanes.delete(lane);
      while (ids.length > 0) await this.#poll(ids.splice(0, IDS_MAX), HOLD[lane], life.signal);
    }
  }

  /**
   * @param {string[]} ids
   * @param {number} wait
   * @param {AbortSignal} signal
   */
  async #poll(ids, wait, signal) {
    const sentAt = performance.now();
    try {
      const request = { body: { ids }, query: { timeout: wait }, wait, signal };
      const { ready } = await this.#record(this.#transport.call('POST', '/wait', request));
      this.#wake(ready);
      const isEarly = ready.length === 0 && performance.now() < sentAt + wait;
      const pause = ids.length * PAUSE_PER_ID + (isEarly ? backoff(1) : 0);
      if (pause >= 1) await sleep(pause, signal);
    } catch {
      await sleep(FALLBACK_PAUSE, signal);
      this.#wake(ids);
    }
  }

  /** @param {string[]} ids */
  #wake(ids) {
    for (const id of ids) for (const wake of this.#parked.get(id) ?? []) wake();
  }

  /** @param {Promise<any>} call */
  async #record(call) {
    try {
      const answer = await call;
      this.#outage = undefined;
      return answer;
    } catch (error) {
      if (error instanceof OrcError) this.#outage = error.retryable ? error : undefined;
      throw error;
    }
  }

  #stopLanes() {
    for (const life of this.#lanes.values()) life.abort();
    this.#lanes.clear();
    this.#held.clear();
  }
}
