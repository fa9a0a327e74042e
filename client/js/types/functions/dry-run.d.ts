import type { Client } from '../client/client.js';
import type { TaskContext } from '../worker/attempt.js';
import type { Host } from './execution.js';
import type { FunctionBody } from './flow.js';
/** @import { Client } from '../client/client.js' */
/** @import { AssignedTask, TaskContext } from '../worker/attempt.js' */
/** @import { Host } from './execution.js' */
/** @import { FunctionBody } from './flow.js' */
/**
 * The outcome is `parked` once each branch has reached a call without a result.
 * @param {FunctionBody} body
 * @param {Pick<Host, 'task' | 'sync' | 'observe' | 'pace'>} source
 * @param {{ client?: Client, timeout?: number, signal?: AbortSignal }} [options]
 */
export declare function dryRun(body: FunctionBody, source: Pick<Host, 'task' | 'sync' | 'observe' | 'pace'>, { client, timeout, signal }?: {
    client?: Client;
    timeout?: number;
    signal?: AbortSignal;
}): Promise<import("./execution.js").Outcome>;
/**
 * The context of a function that no worker executes.
 * @param {{ signal: AbortSignal, client?: Client, log?: TaskContext['log'] }} fields
 * @returns {TaskContext}
 */
export declare function detachedContext({ signal, client, log }: {
    signal: AbortSignal;
    client?: Client;
    log?: TaskContext['log'];
}): TaskContext;
