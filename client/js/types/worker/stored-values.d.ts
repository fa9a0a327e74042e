import type { TaskContext } from './attempt.js';
export type ValueReference = {
    id: string;
    sha256: string;
    bytes: number;
};
/** @import { Client } from '../client/client.js' */
/** @import { TaskContext } from './attempt.js' */
/** @import { AskingContext } from './questions.js' */
/** @typedef {{ id: string, sha256: string, bytes: number }} ValueReference The reference of an artifact. */
/** In a test's context, the JSON of the stored values by their ids. */
export declare const VALUES: unique symbol;
export type TestContext = TaskContext & {
    [VALUES]?: Map<string, string>;
};
/**
 * Stores a JSON value as an artifact of the task's run. Return the reference in place of the value.
 * @param {TaskContext} context The second argument of the handler.
 * @param {unknown} value
 * @returns {Promise<ValueReference>}
 */
export declare function storeValue(context: TaskContext, value: unknown): Promise<ValueReference>;
/**
 * @template [Value=any]
 * @param {TaskContext} context The second argument of the handler.
 * @param {ValueReference} reference From `storeValue` in this run, or from the payload of the task.
 * @returns {Promise<Value>}
 */
export declare function fetchValue<Value = any>(context: TaskContext, reference: ValueReference): Promise<Value>;
