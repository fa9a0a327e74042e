import type { Client } from '../../client/client.js';
import type { AssignedTask } from '../../worker/attempt.js';
import type { ObservedCall, Outcome } from '../execution.js';
import type { FunctionBody } from '../flow.js';
import type { MemoryJournal } from './memory-journal.js';
/** Observes one version of the code, from one restart to the next. Its checks throw `NOT_DETERMINISTIC`. */
export declare class Determinism {
    #private;
    /** @param {{ body: FunctionBody, journal: MemoryJournal, task: () => AssignedTask, client?: Client, quick?: boolean }} subject */
    constructor(subject: {
        body: FunctionBody;
        journal: MemoryJournal;
        task: () => AssignedTask;
        client?: Client;
        quick?: boolean;
    });
    /** An execution that is not dry begins. */
    begin(): void;
    /** @param {ObservedCall} call */
    observe(call: ObservedCall): void;
    /** Replays the function as if it had been interrupted after each new entry. */
    afterEntries(): Promise<void>;
    /** @param {Outcome} outcome Of the execution that is not dry. */
    judge(outcome: Outcome): Promise<void>;
    /**
     * With no step in flight, a replay must get exactly as far.
     * @param {Outcome} [outcome] Absent before a restart.
     */
    atRest(outcome?: Outcome): Promise<void>;
}
/** @param {any} error */
export declare function isNotDeterministic(error: any): boolean;
