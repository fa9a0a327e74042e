// The documents of a journal and their limits, as in docs/reference/journal.md.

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

export const VALUE_BYTES_MAX = 256 * 1024;
export const KEY_BYTES_MAX = 512;
export const WRITTEN_MAX = 256;
export const WRITE_BYTES_MAX = 1024 * 1024;

/**
 * Whether the journal begins anew with this entry. A restart can also be refused or cancelled.
 * @param {{ kind: EntryKind, state: EntryState }} entry
 */
export function isRestart({ kind, state }) {
  return kind === 'restart' && state === 'completed';
}
