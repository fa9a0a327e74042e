/**
 * Calls `react` when the signal aborts, or at once if it has aborted. All reactions to a signal share one
 * listener, because Node warns of a leak beyond ten.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} react
 * @returns {() => void} Removes the reaction.
 */
export declare function onAbort(signal: AbortSignal | undefined, react: () => void): () => void;
/**
 * Calls `react` after `delay` milliseconds. A delay of more than 24 days never ends.
 * @param {number} delay
 * @param {() => void} react
 * @returns {() => void} Cancels the timer.
 */
export declare function after(delay: number, react: () => void): () => void;
/**
 * Resolves after `delay` milliseconds, or as soon as the signal aborts.
 * @param {number} delay
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export declare function sleep(delay: number, signal?: AbortSignal): Promise<void>;
/**
 * Waits until the promise settles, but at most `delay` milliseconds.
 * @param {number} delay
 * @param {Promise<unknown>} promise
 * @returns {Promise<boolean>} Whether the promise resolved in time.
 */
export declare function within(delay: number, promise: Promise<unknown>): Promise<boolean>;
/**
 * The cluster also takes durations such as `5s`, so users try them here.
 * @param {unknown} timeout
 */
export declare function checkTimeout(timeout: unknown): void;
/**
 * Like `Promise.all`, but it rejects only after all promises have settled.
 * @param {unknown[]} promises
 */
export declare function settleAll(promises: unknown[]): Promise<void>;
/**
 * The pause after a failure. The next node is tried at once. After each round over all nodes, the pause
 * doubles from 50 ms up to 1 s, and jitter shortens it by up to half.
 * @param {number} failures Consecutive failures, from 1.
 * @param {number} [nodeCount]
 */
export declare function backoff(failures: number, nodeCount?: number): number;
/** A signal that aborts after a delay, or together with other signals. */
export declare class TimeLimit {
    #private;
    /**
     * @param {number} delay
     * @param {(AbortSignal | undefined)[]} parents
     */
    constructor(delay: number, ...parents: (AbortSignal | undefined)[]);
    get signal(): AbortSignal;
    /** @param {number} delay */
    restart(delay: number): void;
    /** Aborts the signal now. */
    abort(): void;
    release(): void;
}
/** A promise that other code resolves. */
export declare class Latch {
    open: () => void;
    /** @type {Promise<void>} */
    opened: Promise<void>;
}
