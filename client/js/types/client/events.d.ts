import type { ReadOptions } from './polling.js';
import type { CallOptions, Transport } from './transport.js';
import type { ClusterEvent } from './wire.js';
export type EventFilter = {
    /**
     * Patterns such as `workflow.*`.
     */
    types?: string[];
    run?: string;
    key?: string;
    component?: string;
    /**
     * Selects the events after this `seq`.
     */
    since?: number;
};
/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { ClusterEvent } from './wire.js' */
/**
 * @typedef {object} EventFilter
 * @property {string[]} [types] Patterns such as `workflow.*`.
 * @property {string} [run]
 * @property {string} [key]
 * @property {string} [component]
 * @property {number} [since] Selects the events after this `seq`.
 */
/** The record of all changes in the cluster. */
export declare class Events {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * Opens a stream. Without `since`, it has the events that follow this call. The stream ends when the signal
     * aborts, and throws `EVENTS_COMPACTED` or `CLUSTER_REPLACED` rather than skip events.
     * @param {EventFilter & ReadOptions} [filter]
     * @returns {Promise<AsyncGenerator<ClusterEvent, void, void>>}
     */
    stream({ since, signal, ...filter }?: EventFilter & ReadOptions): Promise<AsyncGenerator<ClusterEvent, void, void>>;
    /**
     * Reads stored events, oldest first. `lastSeq` is the newest event of the cluster.
     * @param {EventFilter & { limit?: number } & ReadOptions} [filter]
     * @returns {Promise<{ items: ClusterEvent[], firstSeq: number, lastSeq: number }>}
     */
    page({ signal, ...query }?: EventFilter & {
        limit?: number;
    } & ReadOptions): Promise<{
        items: ClusterEvent[];
        firstSeq: number;
        lastSeq: number;
    }>;
    /**
     * Records an event of your own, which can trigger workflows.
     * @param {string} type
     * @param {unknown} [data]
     * @param {CallOptions} [options]
     */
    post(type: string, data?: unknown, options?: CallOptions): Promise<void>;
}
