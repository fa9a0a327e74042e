import type { JournalEntry } from './entries.js';
import type { Journal } from './journal.js';
export type Divergence = {
    type: 'diverged';
    key: string;
    message: string;
};
/** @import { JournalEntry } from './entries.js' */
/** @import { Journal } from './journal.js' */
/** @typedef {{ type: 'diverged', key: string, message: string }} Divergence */
export declare class Signals {
    #private;
    /** @param {Journal} journal As it is before the first call. */
    constructor(journal: Journal);
    /** @param {string} key */
    reach(key: string): void;
    /**
     * Must be called before the first branch of a fork begins.
     * @param {string} fork
     * @param {number} count
     * @param {boolean} isRacing
     */
    expectBranches(fork: string, count: number, isRacing: boolean): void;
    /**
     * Must be called before a new wait of any kind is written.
     * @param {string} prefix
     * @param {Pick<JournalEntry, 'key' | 'kind'>} wait
     */
    beginWait(prefix: string, { key, kind }: Pick<JournalEntry, 'key' | 'kind'>): Divergence | undefined;
    /** @param {string} prefix */
    endBranch(prefix: string): Divergence | undefined;
}
