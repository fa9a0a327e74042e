import type { JournalEntry } from './entries.js';
import type { Journal } from './journal.js';
export type Claim = {
    key: string;
    /**
     * Of the `started` or `waiting` entry.
     */
    number: number;
    isSignal: boolean;
    /**
     * What twins have in common.
     */
    identity: string;
};
export type Doubt = {
    /**
     * The recorded key.
     */
    key: string;
    reason: string;
    remedy: string;
    /**
     * How the recorded call may run beside the new one.
     */
    overlap?: 'branch' | 'key';
};
export type Work = Omit<Claim, 'number'>;
export type Lane = [segment: string, claims: Claim[]][];
export declare class Unreached {
    #private;
    /** By key. @type {Map<string, Claim>} */
    claims: Map<string, Claim>;
    /** The prefixes of the branches that have begun and not ended. @type {Set<string>} */
    live: Set<string>;
    /** Whether a claim in another live branch casts no doubt, because that branch may wait for a lock. */
    trustsBranches: boolean;
    /** Whether the branches behind the limits have replayed. */
    hasScouted: boolean;
    /** @param {Journal} journal As it is before the first call. */
    constructor(journal: Journal);
    /** Keeps for the next execution what a scouting one has reached. */
    beginAgain(): void;
    /**
     * Notes that the code has made a recorded call.
     * @param {JournalEntry} entry
     */
    reach({ key, kind, begunAfter }: JournalEntry): void;
    /**
     * Notes that a call has its result. Further work must depend on a failure, so that counts with its number.
     * @param {JournalEntry} entry
     */
    read({ key, kind, state, number, begunAfter }: JournalEntry): void;
    /**
     * The `begunAfter` of a new call.
     * @param {string} key
     */
    begunAfter(key: string): number;
    /**
     * Whether the journal has claims in or below a branch.
     * @param {string} prefix
     */
    hasClaims(prefix: string): boolean;
    /**
     * Gives up the claims of a branch that has lost a race, or may wait for a lock.
     * @param {string} prefix
     */
    forget(prefix: string): void;
    /**
     * Notes an error that may have ended the overlapping calls of a branch.
     * @param {string} prefix
     */
    excuseOverlaps(prefix: string): void;
    /**
     * Notes a new wait or step with effects, and returns the doubt about it.
     * @param {string} key
     * @param {{ kind: string, digest?: string }} call
     * @returns {Doubt | undefined}
     */
    begin(key: string, call: {
        kind: string;
        digest?: string;
    }): Doubt | undefined;
    /** The oldest doubt that has not ended. */
    doubt(): Doubt | undefined;
    /**
     * Must be called before the function parks, and with `isFinal` before it returns or restarts.
     * @param {{ isFinal: boolean }} options
     * @returns {Doubt | undefined}
     */
    lostSignal({ isFinal }: {
        isFinal: boolean;
    }): Doubt | undefined;
    /**
     * The index yields the last claim that lies ahead, but a renamed step is the first.
     * @param {Doubt} doubt
     */
    earliest(doubt: Doubt): Doubt;
}
