import type { TaskContext } from '../worker/attempt.js';
import type { FunctionBody } from './flow.js';
export type Lease = {
    task: import('../worker/attempt.js').AssignedTask;
    hasEntries: boolean;
    secrets: string[];
    outlet: import('../worker/outlet.js').Outlet;
    restartClock: () => void;
    fail: (error: unknown, ending?: {
        wait: string;
        seen?: number;
    }) => void;
};
/**
 * Gives any handler a `Flow`, once. If the function must wait, the promise never settles, and the handler starts
 * again later.
 * @template Output
 * @param {TaskContext} context The second argument of the handler.
 * @param {FunctionBody<any, Output>} body Gets the payload of the task, or the input of the last `restart`.
 * @returns {Promise<Output>}
 */
export declare function withFlow<Output>(context: TaskContext, body: FunctionBody<any, Output>): Promise<Output>;
