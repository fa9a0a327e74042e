import type { ReadOptions } from './polling.js';
import type { CallOptions, Transport } from './transport.js';
import type { Duration, Snapshot, StateEntry, StateVersion } from './wire.js';
export type SetOptions = {
    /**
     * Writes only if the key is at this version.
     */
    ifVersion?: number;
    /**
     * Writes only if the key has no value.
     */
    ifAbsent?: boolean;
    /**
     * Deletes the key after this time.
     */
    ttl?: Duration;
};
export type Transaction = {
    compare?: {
        key: string;
        version?: number;
        exists?: boolean;
    }[];
    ops: {
        op: 'set' | 'delete';
        key: string;
        value?: unknown;
        ttl?: Duration;
    }[];
};
export type KeyChange = {
    seq: number;
    key: string;
    version: number;
    oldValue: any;
    newValue: any;
};
export type RestoreOptions = {
    prefix?: string;
    keepNew?: boolean;
    dryRun?: boolean;
};
/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { ClusterEvent, Duration, Snapshot, StateEntry, StateVersion } from './wire.js' */
/**
 * @typedef {object} SetOptions
 * @property {number} [ifVersion] Writes only if the key is at this version.
 * @property {boolean} [ifAbsent] Writes only if the key has no value.
 * @property {Duration} [ttl] Deletes the key after this time.
 */
/**
 * @typedef {object} Transaction
 * @property {{ key: string, version?: number, exists?: boolean }[]} [compare]
 * @property {{ op: 'set' | 'delete', key: string, value?: unknown, ttl?: Duration }[]} ops
 */
/**
 * A value is `undefined` where the key has none.
 * @typedef {{ seq: number, key: string, version: number, oldValue: any, newValue: any }} KeyChange
 */
/** @typedef {{ prefix?: string, keepNew?: boolean, dryRun?: boolean }} RestoreOptions */
/** Keys with versioned JSON values. */
export declare class State {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * @param {string} key
     * @param {ReadOptions} [options]
     * @returns {Promise<StateEntry | undefined>}
     */
    get(key: string, options?: ReadOptions): Promise<StateEntry | undefined>;
    /**
     * @param {string} key
     * @param {unknown} value
     * @param {SetOptions & CallOptions} [options]
     * @returns {Promise<StateEntry>}
     */
    set(key: string, value: unknown, { ifVersion, ifAbsent, ttl, ...options }?: SetOptions & CallOptions): Promise<StateEntry>;
    /**
     * @param {string} key
     * @param {{ ifVersion?: number } & CallOptions} [options]
     * @returns {Promise<boolean>} Whether the key had a value.
     */
    delete(key: string, { ifVersion, ...options }?: {
        ifVersion?: number;
    } & CallOptions): Promise<boolean>;
    /**
     * Applies all operations if all comparisons hold, and otherwise none.
     * @param {Transaction} transaction
     * @param {CallOptions} [options]
     * @returns {Promise<Record<string, number>>} The new version of each key.
     */
    transact(transaction: Transaction, options?: CallOptions): Promise<Record<string, number>>;
    /**
     * @param {{ prefix?: string } & ReadOptions} [filter]
     * @returns {AsyncGenerator<StateEntry, void, void>}
     */
    list(filter?: {
        prefix?: string;
    } & ReadOptions): AsyncGenerator<StateEntry, void, void>;
    /**
     * Opens a stream of the changes to matching keys. It behaves like `events.stream`.
     * @param {string} pattern `*` matches within one part of a key, and `**` matches any number of parts.
     * @param {{ since?: number } & ReadOptions} [options]
     * @returns {Promise<AsyncGenerator<KeyChange, void, void>>}
     */
    watch(pattern: string, { since, signal }?: {
        since?: number;
    } & ReadOptions): Promise<AsyncGenerator<KeyChange, void, void>>;
    /**
     * The stored versions of a key, newest first.
     * @param {string} key
     * @param {ReadOptions} [options]
     * @returns {Promise<StateVersion[]>}
     */
    versions(key: string, options?: ReadOptions): Promise<StateVersion[]>;
    /**
     * Writes the value of an earlier version as a new version.
     * @param {string} key
     * @param {number} version
     * @param {CallOptions} [options]
     * @returns {Promise<StateEntry>}
     */
    restoreVersion(key: string, version: number, options?: CallOptions): Promise<StateEntry>;
    /**
     * @param {{ name?: string, metadata?: Record<string, unknown> } & CallOptions} [options]
     * @returns {Promise<Snapshot>}
     */
    createSnapshot({ signal, idempotencyKey, ...body }?: {
        name?: string;
        metadata?: Record<string, unknown>;
    } & CallOptions): Promise<Snapshot>;
    /**
     * Keys that were created after the snapshot are deleted, unless `keepNew` is set.
     * @param {string} id The id or name of the snapshot.
     * @param {RestoreOptions & CallOptions} [options]
     * @returns {Promise<{ snapshotId: string, keys: number, changes?: unknown[] }>}
     */
    restoreSnapshot(id: string, { signal, idempotencyKey, ...body }?: RestoreOptions & CallOptions): Promise<{
        snapshotId: string;
        keys: number;
        changes?: unknown[];
    }>;
}
