import type { JournalEntry, NewEntry } from './entries.js';
import type { Host } from './execution.js';
export type Write = {
    entry: NewEntry;
    /**
     * The entries of a stopped branch are discarded.
     */
    branch: {
        isStopped: boolean;
    };
    /**
     * Called once all earlier writes have been read.
     */
    drop?: () => number[];
};
export type QueuedWrite = Write & {
    resolve(entry: JournalEntry): void;
    reject(error: unknown): void;
};
export declare class Journal {
    #private;
    /** The number of the last entry that was read. */
    seen: number;
    /** The number of the last entry when the attempt began. */
    inherited: number;
    /** The number of entries since the last restart. */
    size: number;
    /** The entry with which the journal begins, if it is a restart. @type {JournalEntry | undefined} */
    restart: JournalEntry | undefined;
    /** Why the function should clean up and end. @type {string | undefined} */
    stopping: string | undefined;
    /** Whether the run was paused when the cluster last answered. */
    isPaused: boolean;
    /** The number of the `started` or `waiting` entry of each step with effects, call and wait for a signal. @type {Map<string, number>} */
    begun: Map<string, number>;
    /**
     * @param {Pick<Host, 'sync'>} host
     * @param {AbortSignal} signal Ends all calls.
     */
    constructor(host: Pick<Host, 'sync'>, signal: AbortSignal);
    /** Reads the whole journal, and forgets the entries that a retry of the run does again. */
    load(): Promise<void>;
    /**
     * Whether a step has had its effects, and has failed only because its result could not be recorded.
     * @param {string} key
     */
    hasLostResult(key: string): boolean;
    /** Whether a write is due or in flight. */
    get isWriting(): boolean;
    /** @param {string} key */
    last(key: string): JournalEntry | undefined;
    lastEntries(): MapIterator<JournalEntry>;
    /**
     * The entry that ends a wait. It arrives with the answer to a later write or poll.
     * @param {string} key
     * @returns {Promise<JournalEntry>}
     */
    endOf(key: string): Promise<JournalEntry>;
    /**
     * The numbers of the `waiting` entries below a branch that are open or have taken a signal, except those that an
     * inner race has dropped.
     * @param {string} prefix
     */
    waitsBelow(prefix: string): number[];
    /**
     * The recorded races that have a call below a loser.
     * @param {string} key
     */
    racesLostBy(key: string): JournalEntry[];
    /**
     * Whether a retry may take the winner of a recorded race further than it got before.
     * @param {JournalEntry} race
     */
    mayContinue({ key, value, earlier }: JournalEntry): boolean;
    /**
     * Returns the last entry of the key after the write, which the cluster may have replaced or already ended.
     * @param {Write} write
     * @returns {Promise<JournalEntry>}
     */
    write(write: Write): Promise<JournalEntry>;
    /**
     * Waits for new entries, but at most `wait` milliseconds.
     * @param {number} wait
     * @param {AbortSignal} signal
     */
    poll(wait: number, signal: AbortSignal): Promise<void>;
}
