import type { JournalEntry, JournalPage, NewEntry, SyncRequest } from '../entries.js';
export type Wait = {
    number: number;
    request: NewEntry;
    until: number;
};
export type Signal = {
    arrival: number;
    name: string;
    data: unknown;
};
export declare class MemoryJournal {
    #private;
    now: number;
    calls: string[];
    /** The entries since the last restart. @type {JournalEntry[]} */
    entries: JournalEntry[];
    /** The number of the last entry. */
    length: number;
    /** The open waits, by the numbers of their entries. @type {Map<number, Wait>} */
    waits: Map<number, Wait>;
    /** The signals that no wait has taken, oldest first. @type {Signal[]} */
    mailbox: Signal[];
    /** @type {string | undefined} */
    stopping: string | undefined;
    /** @type {(wait: Wait) => void} */
    onWait: (wait: Wait) => void;
    /** @param {{ now: number, calls: string[] }} options `calls` has the names that the definition declares. */
    constructor({ now, calls }: {
        now: number;
        calls: string[];
    });
    /**
     * @param {SyncRequest} request
     * @param {AbortSignal} [signal]
     */
    sync({ after, entries, drop, wait }: SyncRequest, signal?: AbortSignal): Promise<JournalPage>;
    /**
     * @param {number} after
     * @param {number} [length] Leaves out the later entries.
     * @returns {JournalPage}
     */
    read(after: number, length?: number): JournalPage;
    /**
     * @param {string} name
     * @param {unknown} data
     */
    signal(name: string, data: unknown): void;
    /**
     * Ends a wait, unless it has ended.
     * @param {Wait} wait
     * @param {Pick<JournalEntry, 'state' | 'value' | 'error'>} ending
     */
    end({ number, request }: Wait, ending: Pick<JournalEntry, 'state' | 'value' | 'error'>): void;
    /** The earliest time at which a wait ends by itself. */
    get nextTimer(): number;
    /**
     * Moves the clock forward, and ends the waits that are due on the way.
     * @param {number} time
     */
    skipTo(time: number): void;
    /** @param {string} reason */
    stop(reason: string): void;
    /** Continues the journal in a new run. */
    retry(): void;
}
