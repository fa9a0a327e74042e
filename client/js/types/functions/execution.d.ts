import { Branch } from './branch.js';
import { Journal } from './journal.js';
import { Meter } from './meter.js';
import { Unreached } from './unreached.js';
import type { AssignedTask, TaskContext } from '../worker/attempt.js';
import type { JournalEntry, JournalPage, SyncRequest } from './entries.js';
import type { FunctionBody } from './flow.js';
import type { Spending } from './meter.js';
import type { Doubt } from './unreached.js';
export type Host = {
    task: AssignedTask;
    /**
     * Its signal interrupts the execution.
     */
    context: TaskContext;
    hasEntries: boolean;
    /**
     * The values that the node has filled into the payload.
     */
    secrets?: string[];
    sync: (request: SyncRequest, signal: AbortSignal) => Promise<JournalPage>;
    /**
     * Reports the total of this attempt.
     */
    spend: (costUsd: number, signal: AbortSignal) => Promise<Spending>;
    /**
     * Between the attempts of a step.
     */
    pause: (delay: number, signal: AbortSignal) => Promise<void>;
    /**
     * The time of the cluster.
     */
    now: () => number;
    /**
     * Once it aborts, a function that only waits parks at once.
     */
    draining: AbortSignal;
    /**
     * Whether steps with effects should be left to another worker.
     */
    isLeaving?: () => boolean;
    /**
     * A call without a recorded result blocks. Nothing is executed or written.
     */
    isDry?: boolean;
    observe?: (call: ObservedCall) => void;
    /**
     * Resolves when a call with an explicit key may go on.
     */
    pace?: () => Promise<void>;
};
export type ObservedCall = {
    prefix: string;
    key: string;
    kind: string;
    digest?: string;
    position?: number;
};
export type Outcome = {
    type: 'returned';
    value: unknown;
} | {
    type: 'threw' | 'aborted';
    error: unknown;
} | {
    type: 'parked';
    seen: number;
} | {
    type: 'diverged';
    key: string;
    message: string;
};
export type Ending = Outcome | {
    type: 'restarted';
} | {
    type: 'scouted';
};
/**
 * Executes a function for one attempt, and again after each `restart`.
 * @param {Host} host
 * @param {FunctionBody} body
 * @returns {Promise<Outcome>}
 */
export declare function execute(host: Host, body: FunctionBody): Promise<Outcome>;
export declare class Execution {
    #private;
    host: Host;
    journal: Journal;
    meter: Meter;
    unreached: Unreached;
    /** @type {Set<Branch>} */
    busy: Set<Branch>;
    /** The `waiting` entries that branches await. @type {Set<JournalEntry>} */
    waits: Set<JournalEntry>;
    /** The functions of steps that have not ended. @type {Set<Promise<unknown>>} */
    steps: Set<Promise<unknown>>;
    /** Whether calls may overlap. */
    hasExplicitKeys: boolean;
    /** The keys of the failures of an earlier run that the function has read. @type {string[]} */
    keptFailures: string[];
    /** For each open fork, a function that begins its branches up to the last with claims, if any. @type {Set<() => boolean>} */
    limits: Set<() => boolean>;
    /** Whether branches have begun before their turn. */
    isScouting: boolean;
    /** How the execution ends as soon as no step with effects runs. @type {Outcome | undefined} */
    suspension: Outcome | undefined;
    /**
     * @param {Host} host
     * @param {Journal} journal
     * @param {Meter} meter
     * @param {Unreached} unreached
     */
    constructor(host: Host, journal: Journal, meter: Meter, unreached: Unreached);
    /** Whether each call without a recorded result blocks. */
    get isDry(): boolean;
    /** @param {FunctionBody} body */
    run(body: FunctionBody): Promise<Ending>;
    /**
     * Only the first ending counts.
     * @param {Ending} ending
     */
    end(ending: Ending): void;
    /** @param {unknown} error */
    abort(error: unknown): void;
    /**
     * Ends the attempt of a function that continues later. An interrupted step with effects would then fail it.
     * @param {Outcome} outcome
     */
    suspend(outcome: Outcome): Promise<never>;
    /**
     * The ending before any step of a paused run, or before a step with effects on a worker that drains.
     * @param {boolean} hasEffects
     * @returns {Outcome | undefined}
     */
    handover(hasEffects: boolean): Outcome | undefined;
    /**
     * Pauses the run.
     * @param {Doubt} doubt
     */
    diverge(doubt: Doubt): Promise<never>;
    /** Must be called before an unreached claim pauses the run. Returns whether later branches may reach it. */
    scout(): boolean;
    /** Called after each change of `busy`. */
    scheduleReview(): void;
}
