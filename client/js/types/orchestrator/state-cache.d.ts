import type { Client } from '../client/client.js';
import type { ClusterEvent } from '../client/wire.js';
export type CachedVersion = {
    version: number;
    value: any;
    rev: number;
    /**
     * Unknown for a key that was written only once, before the cache was loaded.
     */
    at?: string;
    restoredFrom?: string | number;
};
export type Change = {
    key: string;
    oldValue: any;
    newValue: any;
    version?: number;
};
export declare class StateCache {
    #private;
    prefix: string;
    /** @param {string} prefix */
    constructor(prefix: string);
    keys(): string[];
    /** @param {string} key */
    versions(key: string): CachedVersion[];
    /**
     * Whether the cache has this write or a later one. Versions alone cannot tell, because they start again once
     * the cluster has forgotten a deleted key.
     * @param {{ key: string, rev: number, version: number }} write
     */
    holds({ key, rev, version }: {
        key: string;
        rev: number;
        version: number;
    }): boolean;
    /**
     * Replaces the content with the state of the cluster.
     * @param {Client} client
     * @param {AbortSignal} signal
     * @returns {Promise<Change[]>} The differences from the former content.
     */
    load(client: Client, signal: AbortSignal): Promise<Change[]>;
    /**
     * @param {ClusterEvent} event A `state.changed` event.
     * @param {number} versionsMax
     * @returns {Change | undefined} The change, unless the cache already had it.
     */
    apply({ rev, at, data: { key, version, newValue, restoredFrom } }: ClusterEvent, versionsMax: number): Change | undefined;
}
