import type { TaskContext } from './attempt.js';
/** @import { TaskContext } from './attempt.js' */
/** @import { AskingContext } from './questions.js' */
/**
 * The variables change when the attempt completes, and only then.
 * @param {TaskContext} context The second argument of the handler.
 * @param {Record<string, unknown>} vars
 */
export declare function setVars(context: TaskContext, vars: Record<string, unknown>): void;
