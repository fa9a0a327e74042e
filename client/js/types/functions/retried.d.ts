import type { JournalEntry } from './entries.js';
export type Beginnings = {
    segment: string;
    latest: number;
    latestOfOthers: number;
};
/** @import { JournalEntry } from './entries.js' */
/**
 * The latest beginning of an entry in one branch, and the latest below any other segment of that branch.
 * @typedef {{ segment: string, latest: number, latestOfOthers: number }} Beginnings
 */
/**
 * Returns a test for the last entry of a key: whether it counts as unrecorded. That holds for a wait, and for a
 * failure or cancelled race that the function has not handled with further recorded work.
 * @param {JournalEntry[]} earlier All entries of earlier runs.
 * @returns {(entry: JournalEntry) => boolean}
 */
export declare function repeatedAfterRetry(earlier: JournalEntry[]): (entry: JournalEntry) => boolean;
