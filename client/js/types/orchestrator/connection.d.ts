import { Client } from '../client/client.js';
import { OrcError, printWarning } from '../errors.js';
import { MissingWorkers } from './missing-workers.js';
import type { ClusterEvent } from '../client/wire.js';
import type { OrchestratorConfig } from './config.js';
export type Part = {
    /**
     * Fills the part's cache: at the start, and after events were lost.
     */
    load?: () => Promise<void>;
    apply?: (event: ClusterEvent) => unknown;
    start?: () => Promise<void>;
    stop?: () => Promise<void>;
};
export declare class Connection {
    #private;
    /** Only the settings that the user gave. For the others, the values of the cluster apply. */
    given: OrchestratorConfig;
    warn: typeof printWarning;
    /** @type {MissingWorkers} */
    missingWorkers: MissingWorkers;
    /** The settings of the cluster, kept current. @type {Record<string, any>} */
    clusterConfig: Record<string, any>;
    /** Whether the data of the cluster is deleted when the connection closes. */
    isTemporary: boolean;
    /**
     * @param {OrchestratorConfig} config
     * @param {(error: OrcError) => void} report
     */
    constructor(config: OrchestratorConfig, report: (error: OrcError) => void);
    get client(): Client;
    assertOpen(): Client;
    /** Aborts when the connection is closed. */
    get signal(): AbortSignal;
    /** @param {Part} part */
    join(part: Part): void;
    /** Joins the given cluster, or starts one. */
    open(): Promise<void>;
    /** Handlers can use the client until their workers have drained. */
    close(): Promise<void>;
    /**
     * Runs a wait that ends with the caller's signal, and at the latest when the connection is closed.
     * @template Result
     * @param {AbortSignal | undefined} signal
     * @param {(signal: AbortSignal) => Promise<Result>} wait
     */
    whileOpen<Result>(signal: AbortSignal | undefined, wait: (signal: AbortSignal) => Promise<Result>): Promise<Result>;
    /** Resolves when all earlier events are applied. */
    catchUp(): Promise<void>;
    /** Resolves when the caches hold a write that has just succeeded. */
    seeWrite(): Promise<void>;
    /**
     * Emits an error that has no caller.
     * @param {unknown} error
     */
    report(error: unknown): void;
    /**
     * @param {string} name
     * @param {number} [amount]
     */
    count(name: string, amount?: number): void;
    /** @param {string} name */
    counted(name: string): number;
}
