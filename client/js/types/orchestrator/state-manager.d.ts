import { Emitter } from './emitter.js';
import type { RestoreOptions } from '../client/state.js';
import type { CallOptions } from '../client/transport.js';
import type { Duration, StateEntry } from '../client/wire.js';
import type { Connection } from './connection.js';
import type { Change } from './state-cache.js';
/** @import { RestoreOptions } from '../client/state.js' */
/** @import { CallOptions } from '../client/transport.js' */
/** @import { ClusterEvent, Duration, StateEntry } from '../client/wire.js' */
/** @import { Connection } from './connection.js' */
/** @import { CachedVersion, Change } from './state-cache.js' */
export declare const StateType: Readonly<{
    SYSTEM: "system";
    WORKFLOW: "workflow";
    TASK: "task";
    COMPONENT: "component";
    USER: "user";
}>;
export declare const StateOperation: Readonly<{
    CREATE: "create";
    UPDATE: "update";
    DELETE: "delete";
    READ: "read";
}>;
export type SetStateOptions = {
    /**
     * Deletes the key after this time, or at this date.
     */
    ttl?: Duration | Date;
    /**
     * Writes only if the key is at this version.
     */
    ifVersion?: number;
    /**
     * Writes only if the key has no value.
     */
    ifAbsent?: boolean;
};
export type KeyVersion = {
    version: number;
    value: any;
    timestamp: Date | null;
    metadata: {
        restoredFrom?: number | string;
    };
};
export type Watcher = {
    /**
     * A regular expression. Default: all keys.
     */
    keyPattern?: RegExp | string;
    condition?: (newValue: any, oldValue: any) => unknown;
    callback: (change: Change & {
        watcherId: string;
    }) => unknown;
};
export type StateEvents = {
    stateChanged: {
        key: string;
        value: any;
        previousValue: any;
        operation: 'create' | 'update' | 'delete';
    };
    stateDeleted: {
        key: string;
        previousValue: any;
    };
    stateAccessed: {
        key: string;
        value: any;
    };
    snapshotCreated: {
        snapshotId: string;
        metadata: any;
    };
    snapshotRestored: {
        snapshotId: string;
    };
};
/**
 * @typedef {object} SetStateOptions
 * @property {Duration | Date} [ttl] Deletes the key after this time, or at this date.
 * @property {number} [ifVersion] Writes only if the key is at this version.
 * @property {boolean} [ifAbsent] Writes only if the key has no value.
 */
/** @typedef {{ version: number, value: any, timestamp: Date | null, metadata: { restoredFrom?: number | string } }} KeyVersion */
/**
 * @typedef {object} Watcher
 * @property {RegExp | string} [keyPattern] A regular expression. Default: all keys.
 * @property {(newValue: any, oldValue: any) => unknown} [condition]
 * @property {(change: Change & { watcherId: string }) => unknown} callback
 */
/**
 * @typedef {object} StateEvents
 * @property {{ key: string, value: any, previousValue: any, operation: 'create' | 'update' | 'delete' }} stateChanged
 * @property {{ key: string, previousValue: any }} stateDeleted
 * @property {{ key: string, value: any }} stateAccessed
 * @property {{ snapshotId: string, metadata: any }} snapshotCreated
 * @property {{ snapshotId: string }} snapshotRestored
 */
/**
 * The state keys of the cluster. Getters read a cache, and each write resolves once the cache holds it.
 * @extends {Emitter<StateEvents>}
 */
export declare class StateManager extends Emitter<StateEvents> {
    #private;
    /**
     * @param {Connection} connection
     * @param {Emitter<any>} parent
     */
    constructor(connection: Connection, parent: Emitter<any>);
    /**
     * @param {string} key
     * @param {unknown} value Any JSON value.
     * @param {SetStateOptions & CallOptions} [options]
     * @returns {Promise<StateEntry>}
     */
    setState(key: string, value: unknown, { ttl, ifVersion, ifAbsent, signal, idempotencyKey, ...others }?: SetStateOptions & CallOptions): Promise<StateEntry>;
    /**
     * A copy of the cached value.
     * @template [Value=any]
     * @param {string} key
     * @param {{ version?: number, defaultValue?: Value }} [options]
     * @returns {Value | null} `defaultValue` or null if there is no such value.
     */
    getState<Value = any>(key: string, { version, defaultValue }?: {
        version?: number;
        defaultValue?: Value;
    }): Value | null;
    /**
     * Reads the value from the cluster. It includes every write that any program has completed.
     * @template [Value=any]
     * @param {string} key
     * @param {{ defaultValue?: Value }} [options]
     * @returns {Promise<Value | null>}
     */
    fetchState<Value = any>(key: string, { defaultValue }?: {
        defaultValue?: Value;
    }): Promise<Value | null>;
    /**
     * The cached keys, sorted.
     * @param {string} [pattern]
     */
    getStateKeys(pattern?: string): string[];
    /**
     * @param {string} key
     * @param {{ ifVersion?: number } & CallOptions} [options]
     * @returns {Promise<boolean>} Whether the key had a value.
     */
    deleteState(key: string, options?: {
        ifVersion?: number;
    } & CallOptions): Promise<boolean>;
    /**
     * The cached versions of a key since it was last created, oldest first.
     * @param {string} key
     * @returns {KeyVersion[]}
     */
    getStateVersions(key: string): KeyVersion[];
    /**
     * Writes the value of an earlier version as a new version.
     * @param {string} key
     * @param {number} version
     * @returns {Promise<StateEntry>}
     */
    restoreStateVersion(key: string, version: number): Promise<StateEntry>;
    /**
     * @param {{ name?: string, metadata?: Record<string, unknown> } & CallOptions} [options]
     * @returns {Promise<string>} The id of the snapshot.
     */
    createSnapshot(options?: {
        name?: string;
        metadata?: Record<string, unknown>;
    } & CallOptions): Promise<string>;
    /**
     * Restores all keys of the cluster, or those with a `prefix`. Newer keys are deleted, unless `keepNew` is set.
     * @param {string} id
     * @param {RestoreOptions & CallOptions} [options]
     */
    restoreSnapshot(id: string, options?: RestoreOptions & CallOptions): Promise<{
        snapshotId: string;
        keys: number;
        changes?: unknown[];
    }>;
    /**
     * Calls back for each change to a matching key, by any program.
     * @param {string} pattern A key, or a pattern such as `app.*` (one part) or `app.**` (any number of parts).
     * @param {(change: Change & { subscriptionId: string }) => unknown} callback
     * @returns {string} The id of the subscription.
     */
    subscribe(pattern: string, callback: (change: Change & {
        subscriptionId: string;
    }) => unknown): string;
    /**
     * @param {Watcher} watcher
     * @returns {string} The id of the watcher.
     */
    watch({ keyPattern, condition, callback }: Watcher): string;
    /**
     * @param {string} id
     * @returns {boolean} Whether the subscription or watcher existed.
     */
    unsubscribe(id: string): boolean;
    /** @param {string} id */
    unwatch(id: string): boolean;
}
