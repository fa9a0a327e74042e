import type { ReadOptions, WaitOptions } from './polling.js';
import type { CallOptions, Transport } from './transport.js';
import type { LogLine, Priority, Run, TraceContext, WorkflowDefinition } from './wire.js';
export type StartOptions = {
    inputs?: Record<string, unknown>;
    labels?: Record<string, string>;
    priority?: Priority;
    /**
     * The version of a stored workflow. Default: the latest.
     */
    version?: number;
    /**
     * While a run with this key is active, that run is returned.
     */
    dedupe?: string;
    concurrencyKey?: string;
    /**
     * The run continues this trace.
     */
    trace?: Partial<TraceContext>;
};
export type RunFilter = {
    status?: string[];
    workflow?: string;
    label?: string;
    since?: string;
    q?: string;
};
/** @import { ReadOptions, WaitOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { LogLine, Priority, Run, TraceContext, WorkflowDefinition } from './wire.js' */
/**
 * @typedef {object} StartOptions
 * @property {Record<string, unknown>} [inputs]
 * @property {Record<string, string>} [labels]
 * @property {Priority} [priority]
 * @property {number} [version] The version of a stored workflow. Default: the latest.
 * @property {string} [dedupe] While a run with this key is active, that run is returned.
 * @property {string} [concurrencyKey]
 * @property {Partial<TraceContext>} [trace] The run continues this trace.
 */
/** @typedef {{ status?: string[], workflow?: string, label?: string, since?: string, q?: string }} RunFilter */
/** Executions of workflows. */
export declare class Runs {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * @param {string | WorkflowDefinition} workflow The name of a stored workflow, or a definition.
     * @param {StartOptions & CallOptions} [options]
     * @returns {Promise<string>} The id of the run.
     */
    start(workflow: string | WorkflowDefinition, options?: StartOptions & CallOptions): Promise<string>;
    /**
     * Sends a signal to the active run with the key `dedupe`, and starts that run if there is none. If the run ends
     * before a step has taken the signal, the next run of the key gets it.
     * @param {string | WorkflowDefinition} workflow The name of a stored workflow, or a definition.
     * @param {string} name The name of the signal.
     * @param {unknown} data
     * @param {StartOptions & CallOptions & { dedupe: string }} options
     * @returns {Promise<string>} The id of the run.
     */
    signalOrStart(workflow: string | WorkflowDefinition, name: string, data: unknown, options: StartOptions & CallOptions & {
        dedupe: string;
    }): Promise<string>;
    /**
     * @param {string} id
     * @param {ReadOptions} [options]
     * @returns {Promise<Run>}
     */
    get(id: string, options?: ReadOptions): Promise<Run>;
    /**
     * Returns the run once it has ended, whether it completed or not.
     * @param {string} id
     * @param {WaitOptions} [options]
     * @returns {Promise<Run>}
     */
    wait(id: string, options?: WaitOptions): Promise<Run>;
    /**
     * Yields the matching runs, newest first.
     * @param {RunFilter & ReadOptions} [filter]
     * @returns {AsyncGenerator<Pick<Run, 'id' | 'workflow' | 'status' | 'labels' | 'createdAt'>, void, void>}
     */
    list(filter?: RunFilter & ReadOptions): AsyncGenerator<Pick<Run, 'id' | 'workflow' | 'status' | 'labels' | 'createdAt'>, void, void>;
    /**
     * Yields the lines that the log has now, oldest first.
     * @param {string} id
     * @param {{ step?: string, failed?: boolean, q?: string, tail?: number } & ReadOptions} [filter]
     * @returns {AsyncGenerator<LogLine, void, void>}
     */
    logs(id: string, filter?: {
        step?: string;
        failed?: boolean;
        q?: string;
        tail?: number;
    } & ReadOptions): AsyncGenerator<LogLine, void, void>;
    /**
     * @param {string} id
     * @param {{ reason?: string } & CallOptions} [options]
     */
    cancel(id: string, { reason, ...options }?: {
        reason?: string;
    } & CallOptions): Promise<void>;
    /**
     * Starts no further steps. Running attempts finish.
     * @param {string} id
     * @param {CallOptions} [options]
     */
    pause(id: string, options?: CallOptions): Promise<void>;
    /**
     * @param {string} id
     * @param {CallOptions} [options]
     */
    resume(id: string, options?: CallOptions): Promise<void>;
    /**
     * Gives up the attempts whose worker is absent, which frees the run's groups and environments. Make sure first
     * that their work has ended.
     * @param {string} id
     * @param {CallOptions} [options]
     */
    release(id: string, options?: CallOptions): Promise<void>;
    /**
     * Continues a failed run from its failed steps.
     * @param {string} id
     * @param {CallOptions & { force?: boolean }} [options] With `force`, the run may replace newer runs of its group.
     * @returns {Promise<string>} The id of the new run.
     */
    retry(id: string, options?: CallOptions & {
        force?: boolean;
    }): Promise<string>;
    /**
     * Sends a signal. The run keeps it until a step waits for it.
     * @param {string} id
     * @param {string} name
     * @param {unknown} [data]
     * @param {CallOptions} [options]
     */
    signal(id: string, name: string, data?: unknown, options?: CallOptions): Promise<void>;
}
