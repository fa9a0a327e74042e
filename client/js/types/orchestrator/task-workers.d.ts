import type { TaskHandler } from '../worker/attempt.js';
import type { WorkerOptions } from '../worker/worker.js';
import type { Connection } from './connection.js';
export type HandlerOptions = Pick<WorkerOptions, 'id' | 'slots' | 'labels' | 'cancelGrace' | 'drainTimeout'>;
/** @import { TaskHandler } from '../worker/attempt.js' */
/** @import { WorkerOptions } from '../worker/worker.js' */
/** @import { Connection } from './connection.js' */
/**
 * With any of these options, the action gets a worker of its own.
 * @typedef {Pick<WorkerOptions, 'id' | 'slots' | 'labels' | 'cancelGrace' | 'drainTimeout'>} HandlerOptions
 */
/** The workers behind `registerTask`. Actions without options share one. */
export declare class TaskWorkers {
    #private;
    /** @param {Connection} connection */
    constructor(connection: Connection);
    /**
     * @param {string} action
     * @param {HandlerOptions} options
     * @param {TaskHandler} handler
     */
    add(action: string, options: HandlerOptions, handler: TaskHandler): void;
}
