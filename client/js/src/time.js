// Pauses and time limits that an AbortSignal can end.

import { usage } from './errors.js';

/** `setTimeout` fires at once for longer delays. */
const DELAY_MAX = 2 ** 31 - 1;

/** @type {WeakMap<AbortSignal, Set<() => void>>} */
const reactions = new WeakMap();

/**
 * Calls `react` when the signal aborts, or at once if it has aborted. All reactions to a signal share one
 * listener, because Node warns of a leak beyond ten.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} react
 * @returns {() => void} Removes the reaction.
 */
export function onAbort(signal, react) {
  if (signal?.aborted) react();
  if (!signal || signal.aborted) return () => {};
  const all = reactions.get(signal) ?? new Set();
  if (!reactions.has(signal)) {
    reactions.set(signal, all);
    signal.addEventListener('abort', () => {
      for (const reaction of all) reaction();
    });
  }
  all.add(react);
  return () => all.delete(react);
}

/**
 * Calls `react` after `delay` milliseconds. A delay of more than 24 days never ends.
 * @param {number} delay
 * @param {() => void} react
 * @returns {() => void} Cancels the timer.
 */
export function after(delay, react) {
  if (delay > DELAY_MAX) return () => {};
  const timer = setTimeout(react, Math.max(0, delay));
  return () => clearTimeout(timer);
}

/**
 * Resolves after `delay` milliseconds, or as soon as the signal aborts.
 * @param {number} delay
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export async function sleep(delay, signal) {
  const limit = new TimeLimit(delay, signal);
  await new Promise((resolve) => onAbort(limit.signal, () => resolve(undefined)));
  limit.release();
}

/**
 * Waits until the promise settles, but at most `delay` milliseconds.
 * @param {number} delay
 * @param {Promise<unknown>} promise
 * @returns {Promise<boolean>} Whether the promise resolved in time.
 */
export function within(delay, promise) {
  return new Promise((resolve, reject) => {
    const cancel = after(delay, () => resolve(false));
    promise.then(() => resolve(true), reject).finally(cancel);
  });
}

/**
 * The cluster also takes durations such as `5s`, so users try them here.
 * @param {unknown} timeout
 */
export function checkTimeout(timeout) {
  if (typeof timeout === 'number' && !Number.isNaN(timeout)) return;
  const shown = typeof timeout === 'string' ? JSON.stringify(timeout) : timeout;
  throw usage(`\`timeout\` is ${shown}, but must be a number of milliseconds`);
}

/**
 * Like `Promise.all`, but it rejects only after all promises have settled.
 * @param {unknown[]} promises
 */
export async function settleAll(promises) {
  await Promise.allSettled(promises);
  await Promise.all(promises);
}

/**
 * The pause after a failure. The next node is tried at once. After each round over all nodes, the pause
 * doubles from 50 ms up to 1 s, and jitter shortens it by up to half.
 * @param {number} failures Consecutive failures, from 1.
 * @param {number} [nodeCount]
 */
export function backoff(failures, nodeCount = 1) {
  if (failures % nodeCount !== 0) return 0;
  return Math.min(50 * 2 ** (failures / nodeCount - 1), 1000) * (0.5 + Math.random() / 2);
}

/** A signal that aborts after a delay, or together with other signals. */
export class TimeLimit {
  #controller = new AbortController();
  #cancelTimer = () => {};
  #unlinks;

  /**
   * @param {number} delay
   * @param {(AbortSignal | undefined)[]} parents
   */
  constructor(delay, ...parents) {
    this.restart(delay);
    this.#unlinks = parents.map((parent) => onAbort(parent, () => this.#controller.abort(parent?.reason)));
  }

  get signal() {
    return this.#controller.signal;
  }

  /** @param {number} delay */
  restart(delay) {
    this.#cancelTimer();
    this.#cancelTimer = after(delay, () => this.#controller.abort(new Error('no answer in time')));
  }

  /** Aborts the signal now. */
  abort() {
    this.release();
    this.#controller.abort();
  }

  release() {
    this.#cancelTimer();
    for (const unlink of this.#unlinks) unlink();
  }
}

/** A promise that other code resolves. */
export class Latch {
  open = () => {};
  /** @type {Promise<void>} */
  opened = new Promise((resolve) => {
    this.open = resolve;
  });
}
