import type { ReadOptions, WaitOptions } from './polling.js';
import type { CallOptions, Transport } from './transport.js';
import type { LogLine, Task, TaskRequest } from './wire.js';
export type TaskFilter = {
    status?: string[];
    action?: string;
    runId?: string;
    since?: string;
    q?: string;
};
/** @import { ReadOptions, WaitOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { LogLine, Task, TaskRequest } from './wire.js' */
/** @typedef {{ status?: string[], action?: string, runId?: string, since?: string, q?: string }} TaskFilter */
/** Units of work for workers. */
export declare class Tasks {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * @param {TaskRequest} task
     * @param {CallOptions} [options]
     * @returns {Promise<string>} The id of the task.
     */
    schedule(task: TaskRequest, options?: CallOptions): Promise<string>;
    /**
     * Creates up to 1,000 tasks: all of them or none.
     * @param {TaskRequest[]} tasks
     * @param {CallOptions} [options]
     * @returns {Promise<string[]>} Their ids, in the same order.
     */
    scheduleAll(tasks: TaskRequest[], options?: CallOptions): Promise<string[]>;
    /**
     * @param {string} id
     * @param {ReadOptions} [options]
     * @returns {Promise<Task>}
     */
    get(id: string, options?: ReadOptions): Promise<Task>;
    /**
     * Returns the task once it has ended, whether it completed or not.
     * @param {string} id
     * @param {WaitOptions} [options]
     * @returns {Promise<Task>}
     */
    wait(id: string, options?: WaitOptions): Promise<Task>;
    /**
     * Yields the matching tasks, newest first.
     * @param {TaskFilter & ReadOptions} [filter]
     * @returns {AsyncGenerator<Task, void, void>}
     */
    list(filter?: TaskFilter & ReadOptions): AsyncGenerator<Task, void, void>;
    /**
     * Yields the lines that the log has now, oldest first.
     * @param {string} id
     * @param {{ q?: string, tail?: number } & ReadOptions} [filter]
     * @returns {AsyncGenerator<LogLine, void, void>}
     */
    logs(id: string, filter?: {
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
     * Schedules a task from the dead-letter list again.
     * @param {string} id
     * @param {CallOptions} [options]
     * @returns {Promise<string>} The id of the new task.
     */
    retry(id: string, options?: CallOptions): Promise<string>;
}
