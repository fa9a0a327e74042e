import type { Client } from '../client/client.js';
import type { TraceContext } from '../client/wire.js';
import type { Outlet } from './outlet.js';
import type { NodeMessage } from './protocol.js';
export type AssignedTask<Payload = any> = {
    id: string;
    name: string;
    action: string;
    /**
     * For a step, its `with` or `config`.
     */
    payload: Payload;
    runId?: string;
    stepId?: string;
};
export type TaskContext = {
    /**
     * Aborts when the attempt is cancelled, times out, parks or is given to another
     * worker.
     */
    signal: AbortSignal;
    /**
     * Adds lines to the log of the task.
     * Objects are written as JSON, and errors with their stacks and causes.
     */
    log: {
        (...values: any[]): void;
        (text: string): void;
    };
    /**
     * Reports progress, and is cheap. A task with a `heartbeatTimeout` fails
     * without these calls.
     */
    heartbeat: () => void;
    /**
     * The number of this attempt, from 1.
     */
    attempt: number;
    attemptsMax: number;
    /**
     * When the attempt times out, by the clock of this machine.
     */
    deadline: Date;
    /**
     * The token of this attempt. There is none while access is open.
     */
    credential: string | undefined;
    /**
     * Calls the cluster with that token.
     */
    client: Client;
    /**
     * The parent for the handler's own spans, if the task is part of a trace.
     */
    trace?: TraceContext;
};
export type TaskHandler<Payload = any> = (task: AssignedTask<Payload>, context: TaskContext) => unknown;
export declare class Attempt {
    #private;
    /** @type {{ taskId: string, token: number }} */
    ref: {
        taskId: string;
        token: number;
    };
    /**
     * @param {Outlet} outlet
     * @param {NodeMessage} order
     * @param {number} cancelGrace
     */
    constructor(outlet: Outlet, { taskId, token }: NodeMessage, cancelGrace: number);
    get isRunning(): boolean;
    /**
     * @param {TaskHandler} handler
     * @param {NodeMessage} order
     * @param {Client} client
     */
    run(handler: TaskHandler, order: NodeMessage, client: Client): Promise<void>;
    /**
     * The node expects a result even for an attempt that this worker has never received.
     * @param {string} reason
     */
    cancelUnknown(reason: string): void;
    /** @param {string} reason */
    cancel(reason: string): void;
    /**
     * @param {unknown} error
     * @param {{ wait?: string, seen?: number, unfit?: string }} [noVerdict]
     */
    fail(error: unknown, noVerdict?: {
        wait?: string;
        seen?: number;
        unfit?: string;
    }): void;
    /** Sends the log and the result, if there is one, and repeats that until `forget` is called. */
    report(): void;
    /** @param {number} delay */
    reportAfter(delay: number): void;
    /** Ends the attempt without a further result. */
    forget(): void;
}
