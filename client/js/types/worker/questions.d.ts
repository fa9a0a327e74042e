import { TaskError } from '../errors.js';
import type { Client } from '../client/client.js';
import type { Lease } from '../functions/handler.js';
import type { TaskContext } from './attempt.js';
export type Question = {
    prompt: string;
    /**
     * Distinguishes questions of one step that have the same content.
     */
    key?: string;
    /**
     * `question`, the default, needs a text. Any other kind needs only a decision.
     */
    kind?: string;
    /**
     * Suggested answers.
     */
    options?: string[];
    /**
     * Further data to show.
     */
    details?: unknown;
    /**
     * A JSON Schema for the `data` of the answer.
     */
    form?: object;
    approvers?: string[];
    selfApproval?: boolean;
    /**
     * Defaults to one day.
     */
    timeout?: number | string;
};
export type Answer = {
    approved: boolean;
    timedOut: boolean;
    by?: string;
    comment?: string;
    data?: any;
};
/** @import { Client } from '../client/client.js' */
/** @import { Lease } from '../functions/handler.js' */
/** @import { TaskContext } from './attempt.js' */
/**
 * @typedef {object} Question
 * @property {string} prompt
 * @property {string} [key] Distinguishes questions of one step that have the same content.
 * @property {string} [kind] `question`, the default, needs a text. Any other kind needs only a decision.
 * @property {string[]} [options] Suggested answers.
 * @property {unknown} [details] Further data to show.
 * @property {object} [form] A JSON Schema for the `data` of the answer.
 * @property {string[]} [approvers]
 * @property {boolean} [selfApproval]
 * @property {number | string} [timeout] Defaults to one day.
 */
/** @typedef {{ approved: boolean, timedOut: boolean, by?: string, comment?: string, data?: any }} Answer */
/** A method of `TaskContext` would break the programs that build a context for their tests. */
export declare const ASKER: unique symbol;
export type Asker = {
    client: Client;
    ref: {
        taskId: string;
        token: number;
    };
    /**
     * Decides the result of the attempt, and aborts its signal.
     */
    park?: (reason: TaskError) => void;
    /**
     * Lends the attempt to a durable function.
     */
    lease?: (context: TaskContext) => Lease;
    setVars?: (vars: Record<string, unknown>) => void;
    /**
     * Whether a durable function is running.
     */
    hasFlow?: boolean;
    /**
     * Settles when all questions so far have reached the cluster.
     */
    sent?: Promise<unknown>;
};
export type AskingContext = TaskContext & {
    [ASKER]?: Asker;
};
/**
 * @typedef {object} Asker
 * @property {Client} client
 * @property {{ taskId: string, token: number }} ref
 * @property {(reason: TaskError) => void} [park] Decides the result of the attempt, and aborts its signal.
 * @property {(context: TaskContext) => Lease} [lease] Lends the attempt to a durable function.
 * @property {(vars: Record<string, unknown>) => void} [setVars]
 * @property {boolean} [hasFlow] Whether a durable function is running.
 * @property {Promise<unknown>} [sent] Settles when all questions so far have reached the cluster.
 */
/** @typedef {TaskContext & { [ASKER]?: Asker }} AskingContext */
/**
 * Returns a person's answer. Until there is one, it aborts the handler's signal and throws. The task then parks,
 * whatever the handler returns or throws, and the handler starts again once the question is answered.
 * @param {AskingContext} context The second argument of the handler.
 * @param {Question} question
 * @returns {Promise<Answer>}
 */
export declare function ask(context: AskingContext, question: Question): Promise<Answer>;
