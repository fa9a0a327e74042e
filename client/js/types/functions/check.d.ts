import type { Client } from '../client/client.js';
import type { DurableFunction } from './definition.js';
export type ReplayProblem = {
    function: string;
    runId: string | null;
    taskId: string;
    /**
     * `JOURNAL_DIVERGED`, or the code with which the new code would fail outside a step.
     */
    code: string;
    /**
     * The step that diverges.
     */
    key?: string;
    message: string;
};
export type CheckOptions = {
    timeout?: number;
    signal?: AbortSignal;
};
/**
 * Reports the runs that these functions would pause or fail. It executes no step, and only reads from the cluster.
 * @param {Client} client
 * @param {Iterable<Pick<DurableFunction, 'name' | 'body'>>} functions
 * @param {CheckOptions} [options]
 * @returns {Promise<{ checked: number, problems: ReplayProblem[] }>}
 */
export declare function checkFunctions(client: Client, functions: Iterable<Pick<DurableFunction, 'name' | 'body'>>, { timeout, signal }?: CheckOptions): Promise<{
    checked: number;
    problems: ReplayProblem[];
}>;
