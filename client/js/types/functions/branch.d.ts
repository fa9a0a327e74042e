import type { EntryKind, JournalEntry, NewEntry } from './entries.js';
import type { Execution } from './execution.js';
/** New work that is in doubt looks again at this interval, and gives code outside calls 5 s to reach the recorded call. */
export declare const DOUBTS: {
    interval: number;
    looksMax: number;
};
export type Call = {
    name: string;
    /**
     * A fork of `all` or `map` has no entry.
     */
    kind: EntryKind | 'fork';
    /**
     * The explicit key.
     */
    key?: string;
    digest?: string;
    /**
     * The value from which the digest was made.
     */
    content?: unknown;
    hasEffects?: boolean;
    /**
     * The call also happens in a function that has yet to throw its cancellation.
     */
    ignoresStop?: boolean;
};
export type Result = {
    type: 'returned';
    value: unknown;
} | {
    type: 'threw';
    error: unknown;
};
export type Writer = (content: Omit<NewEntry, 'key' | 'kind' | 'begunAfter'>) => Promise<JournalEntry>;
/**
 * @typedef {object} Call
 * @property {string} name
 * @property {EntryKind | 'fork'} kind A fork of `all` or `map` has no entry.
 * @property {string} [key] The explicit key.
 * @property {string} [digest]
 * @property {unknown} [content] The value from which the digest was made.
 * @property {boolean} [hasEffects]
 * @property {boolean} [ignoresStop] The call also happens in a function that has yet to throw its cancellation.
 */
/** @typedef {{ type: 'returned', value: unknown } | { type: 'threw', error: unknown }} Result */
/** @typedef {(content: Omit<NewEntry, 'key' | 'kind' | 'begunAfter'>) => Promise<JournalEntry>} Writer */
export declare class Branch {
    #private;
    execution: Execution;
    prefix: string;
    /** The calls of a stopped branch never settle. */
    isStopped: boolean;
    /** Whether the branch has thrown a cancellation, and may clean up. */
    hasThrown: boolean;
    /** The highest number of an entry whose result the branch or one of its own has got. */
    lastResult: number;
    /** Set when a race is about to stop this branch. */
    isLosing: boolean;
    /** How many of its steps with effects have begun, and have no recorded result yet. */
    effectCount: number;
    /** The same for its other steps. */
    stepCount: number;
    /**
     * @param {Execution} execution
     * @param {{ parent: Branch, fork: string, position: number }} [origin]
     */
    constructor(execution: Execution, origin?: {
        parent: Branch;
        fork: string;
        position: number;
    });
    /** Aborts when the branch is stopped. */
    get abortSignal(): AbortSignal;
    /**
     * Runs the code of the branch.
     * @param {(branch: Branch) => unknown} code
     * @returns {Promise<Result>}
     */
    run(code: (branch: Branch) => unknown): Promise<Result>;
    /** @param {unknown} [reason] */
    stop(reason?: unknown): void;
    /**
     * Ends the task because of a mistake that depends on timing. If the function could catch it, replays would differ.
     * @param {string} message
     */
    refuse(message: string): void;
    /**
     * Gives a call its key, and keeps it open while `act` runs.
     * @template T
     * @param {Call} call
     * @param {(key: string, entry: JournalEntry | undefined) => Promise<T>} act
     * @returns {Promise<T>}
     */
    open<T>(call: Call, act: (key: string, entry: JournalEntry | undefined) => Promise<T>): Promise<T>;
    /**
     * Returns the entry that ends a call, or throws its failure. `begin` does the work if nothing is recorded.
     * @param {Call & { kind: EntryKind }} call
     * @param {(write: Writer, key: string) => Promise<JournalEntry>} begin
     */
    record(call: Call & {
        kind: EntryKind;
    }, begin: (write: Writer, key: string) => Promise<JournalEntry>): Promise<{
        value: any;
        number: number;
        key: string;
        kind: EntryKind;
        state: import("./entries.js").EntryState;
        digest?: string;
        begunAfter: number;
        at: string;
        error?: import("../client/wire.js").Failure;
        until?: string;
        runId?: string;
        approvalId?: string;
        earlier?: boolean;
    }>;
    /**
     * Takes note of a result, and throws it if it is a failure.
     * @param {JournalEntry} entry
     */
    accept(entry: JournalEntry): {
        value: any;
        number: number;
        key: string;
        kind: EntryKind;
        state: import("./entries.js").EntryState;
        digest?: string;
        begunAfter: number;
        at: string;
        error?: import("../client/wire.js").Failure;
        until?: string;
        runId?: string;
        approvalId?: string;
        earlier?: boolean;
    };
    /**
     * @param {NewEntry} entry
     * @param {() => number[]} [drop]
     * @returns {Promise<JournalEntry>}
     */
    write(entry: NewEntry, drop?: () => number[]): Promise<JournalEntry>;
    /**
     * Awaits a call of the host. Its failure ends the execution.
     * @template T
     * @param {Promise<T>} answer
     */
    send<T>(answer: Promise<T>): Promise<T>;
    /**
     * Keeps the branch busy until the promise settles.
     * @template T
     * @param {Promise<T>} promise
     */
    work<T>(promise: Promise<T>): Promise<T>;
    /** Begins no work in a branch that has diverged or lost a race by the end of this turn. */
    beforeWork(): Promise<void>;
    /** Resolves when no new work is in doubt. Diverges if the branches have gone as far as they can before that. */
    outlastDoubts(): Promise<undefined>;
    /**
     * @param {string} key
     * @param {string} reason
     */
    diverge(key: string, reason: string): void;
}
/**
 * A shared promise would keep all its callers from the garbage collector.
 * @returns {Promise<never>}
 */
export declare function never(): Promise<never>;
