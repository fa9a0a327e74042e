export type ErrorFields = {
    status?: number;
    hint?: string;
    requestId?: string;
    retryable?: boolean;
    executed?: boolean;
    idempotencyKey?: string;
    errors?: {
        pointer: string;
        detail: string;
        line?: number;
        column?: number;
    }[];
    workflowId?: string;
    taskId?: string;
    componentId?: string;
    firstSeq?: number;
    cause?: unknown;
};
/**
 * @typedef {object} ErrorFields
 * @property {number} [status]
 * @property {string} [hint]
 * @property {string} [requestId]
 * @property {boolean} [retryable]
 * @property {boolean} [executed]
 * @property {string} [idempotencyKey]
 * @property {{ pointer: string, detail: string, line?: number, column?: number }[]} [errors]
 * @property {string} [workflowId]
 * @property {string} [taskId]
 * @property {string} [componentId]
 * @property {number} [firstSeq]
 * @property {unknown} [cause]
 */
/** A call failed, or the cluster reported a failure. */
export declare class OrcError extends Error {
    /** A stable identifier, such as `STATE_VERSION_CONFLICT`. */
    code: string;
    /** What happened. */
    detail: string;
    /** What to do next. */
    hint: string | undefined;
    /** The HTTP status, if a node answered. */
    status: number | undefined;
    /** The id of the request in the node's log. */
    requestId: string | undefined;
    /** Whether the same call can succeed later. */
    retryable: boolean;
    /** Whether the call took effect. `undefined` if the outcome is unknown. */
    executed: boolean | undefined;
    /** The key with which to repeat a write whose outcome is unknown. */
    idempotencyKey: string | undefined;
    /** The invalid parts of the request. */
    errors: {
        pointer: string;
        detail: string;
        line?: number;
        column?: number;
    }[];
    workflowId: string | undefined;
    taskId: string | undefined;
    componentId: string | undefined;
    /** For `EVENTS_COMPACTED` in a stream: the oldest event that is left. */
    firstSeq: number | undefined;
    /**
     * @param {string} code
     * @param {string} detail
     * @param {ErrorFields} [fields]
     */
    constructor(code: string, detail: string, fields?: ErrorFields);
}
export type TaskErrorOptions = {
    /**
     * With `false`, the task gets no further attempt.
     */
    retryable?: boolean;
    /**
     * Replaces the pause of the retry policy, in milliseconds.
     */
    retryAfter?: number;
    /**
     * The task continues after a pause, and the attempt does not count.
     */
    wait?: 'time';
    /**
     * This worker could not do the work, and the attempt does not
     * count. With `code`, the task is for a worker with other code.
     */
    unfit?: 'beforeStart' | 'halfway' | 'code';
    cause?: unknown;
};
/**
 * @typedef {object} TaskErrorOptions
 * @property {boolean} [retryable] With `false`, the task gets no further attempt.
 * @property {number} [retryAfter] Replaces the pause of the retry policy, in milliseconds.
 * @property {'time'} [wait] The task continues after a pause, and the attempt does not count.
 * @property {'beforeStart' | 'halfway' | 'code'} [unfit] This worker could not do the work, and the attempt does not
 *   count. With `code`, the task is for a worker with other code.
 * @property {unknown} [cause]
 */
/** Fails an attempt or a message with a code of your own. */
export declare class TaskError extends Error {
    code: string;
    /** @type {boolean} */
    retryable: boolean;
    /** @type {number | undefined} */
    retryAfter: number | undefined;
    /**
     * @param {string} code Such as `NO_ROWS`. Retry policies can refer to it.
     * @param {string} message
     * @param {TaskErrorOptions} [options]
     */
    constructor(code: string, message: string, options?: TaskErrorOptions);
}
/**
 * @param {any} error
 * @returns {error is TaskError}
 */
export declare function isTaskError(error: any): error is TaskError;
/**
 * The `TaskError` that a thrown value is, or that it has among its causes and members. A final one comes first.
 * @param {unknown} thrown
 */
export declare function findTaskError(thrown: unknown): TaskError | undefined;
/**
 * The fields `wait` and `unfit` of `fail`. Other values are left out, because a node would end the session.
 * @param {any} error A `TaskError`, or nothing.
 * @returns {{ wait?: string, unfit?: string }}
 */
export declare function noVerdictOf(error: any): {
    wait?: string;
    unfit?: string;
};
/**
 * An error for arguments that are not valid. Nothing was sent.
 * @param {string} detail
 * @param {unknown} [cause]
 */
export declare function usage(detail: string, cause?: unknown): OrcError;
/**
 * @param {unknown} error
 * @param {string} code
 * @returns {error is OrcError}
 */
export declare function hasCode(error: unknown, code: string): error is OrcError;
/**
 * The message of any thrown value.
 * @param {any} error
 * @returns {string}
 */
export declare function messageOf(error: any): string;
/** @param {string} message */
export declare function printWarning(message: string): void;
