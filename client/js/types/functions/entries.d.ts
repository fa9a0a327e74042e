import type { Failure } from '../client/wire.js';
import type { Question } from '../worker/questions.js';
export type EntryKind = 'step' | 'race' | 'sleep' | 'signal' | 'call' | 'ask' | 'restart';
export type EntryState = 'started' | 'waiting' | 'completed' | 'failed' | 'timedOut' | 'cancelled';
export type NewEntry = {
    key: string;
    kind: EntryKind;
    state: EntryState;
    digest?: string;
    begunAfter: number;
    value?: any;
    error?: Failure;
    /**
     * Of a signal or a call.
     */
    name?: string;
    duration?: number;
    question?: Question;
};
export type JournalEntry = {
    /**
     * The position in the journal, from 1.
     */
    number: number;
    key: string;
    kind: EntryKind;
    state: EntryState;
    digest?: string;
    /**
     * The number of the last entry that the worker had read when the step began.
     */
    begunAfter: number;
    at: string;
    value?: any;
    error?: Failure;
    /**
     * When a wait ends at the latest.
     */
    until?: string;
    /**
     * The child run of a call.
     */
    runId?: string;
    /**
     * The approval of a question.
     */
    approvalId?: string;
    /**
     * Whether a run that this run retries has written the entry.
     */
    earlier?: boolean;
};
export type SyncRequest = {
    after: number;
    entries?: NewEntry[];
    drop?: number[];
    wait?: number;
};
export type JournalPage = {
    entries: JournalEntry[];
    length: number;
    open?: number[];
    stopping?: string;
    paused?: boolean;
    /**
     * The task's payload with `***` for each secret.
     */
    input?: unknown;
};
/** @import { Failure } from '../client/wire.js' */
/** @import { Question } from '../worker/questions.js' */
/** @typedef {'step' | 'race' | 'sleep' | 'signal' | 'call' | 'ask' | 'restart'} EntryKind */
/** @typedef {'started' | 'waiting' | 'completed' | 'failed' | 'timedOut' | 'cancelled'} EntryState */
/**
 * An entry that a worker writes.
 * @typedef {object} NewEntry
 * @property {string} key
 * @property {EntryKind} kind
 * @property {EntryState} state
 * @property {string} [digest]
 * @property {number} begunAfter
 * @property {any} [value]
 * @property {Failure} [error]
 * @property {string} [name] Of a signal or a call.
 * @property {number} [duration]
 * @property {Question} [question]
 */
/**
 * @typedef {object} JournalEntry
 * @property {number} number The position in the journal, from 1.
 * @property {string} key
 * @property {EntryKind} kind
 * @property {EntryState} state
 * @property {string} [digest]
 * @property {number} begunAfter The number of the last entry that the worker had read when the step began.
 * @property {string} at
 * @property {any} [value]
 * @property {Failure} [error]
 * @property {string} [until] When a wait ends at the latest.
 * @property {string} [runId] The child run of a call.
 * @property {string} [approvalId] The approval of a question.
 * @property {boolean} [earlier] Whether a run that this run retries has written the entry.
 */
/** @typedef {{ after: number, entries?: NewEntry[], drop?: number[], wait?: number }} SyncRequest */
/**
 * @typedef {object} JournalPage
 * @property {JournalEntry[]} entries
 * @property {number} length
 * @property {number[]} [open]
 * @property {string} [stopping]
 * @property {boolean} [paused]
 * @property {unknown} [input] The task's payload with `***` for each secret.
 */
export declare const VALUE_BYTES_MAX: number;
export declare const KEY_BYTES_MAX = 512;
export declare const WRITTEN_MAX = 256;
export declare const WRITE_BYTES_MAX: number;
/**
 * Whether the journal begins anew with this entry. A restart can also be refused or cancelled.
 * @param {{ kind: EntryKind, state: EntryState }} entry
 */
export declare function isRestart({ kind, state }: {
    kind: EntryKind;
    state: EntryState;
}): boolean;
