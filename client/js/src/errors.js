// The errors that the library throws, and the one that handlers throw.

import { kindOf } from './json.js';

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
export class OrcError extends Error {
  /**
   * @param {string} code
   * @param {string} detail
   * @param {ErrorFields} [fields]
   */
  constructor(code, detail, fields = {}) {
    const mistakes = (fields.errors ?? []).map((error) => `\n  ${error.pointer}: ${error.detail}`).join('');
    const hint = fields.hint ? `\n  hint: ${fields.hint}` : '';
    super(detail + mistakes + hint, fields.cause === undefined ? undefined : { cause: fields.cause });
    this.name = 'OrcError';
    /** A stable identifier, such as `STATE_VERSION_CONFLICT`. */
    this.code = code;
    /** What happened. */
    this.detail = detail;
    /** What to do next. */
    this.hint = fields.hint;
    /** The HTTP status, if a node answered. */
    this.status = fields.status;
    /** The id of the request in the node's log. */
    this.requestId = fields.requestId;
    /** Whether the same call can succeed later. */
    this.retryable = fields.retryable ?? false;
    /** Whether the call took effect. `undefined` if the outcome is unknown. */
    this.executed = fields.executed;
    /** The key with which to repeat a write whose outcome is unknown. */
    this.idempotencyKey = fields.idempotencyKey;
    /** The invalid parts of the request. */
    this.errors = fields.errors ?? [];
    this.workflowId = fields.workflowId;
    this.taskId = fields.taskId;
    this.componentId = fields.componentId;
    /** For `EVENTS_COMPACTED` in a stream: the oldest event that is left. */
    this.firstSeq = fields.firstSeq;
  }
}

/** A program can load two copies of this package, whose classes differ. */
const TASK_ERROR = Symbol.for('orc.TaskError');
/** A subclass may have its own fields `wait` and `unfit`. */
const NO_VERDICT = Symbol.for('orc.TaskError.noVerdict');
/** Limits the search in a chain of causes that getters create without end. */
const WRAPPED_MAX = 100_000;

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
export class TaskError extends Error {
  /**
   * @param {string} code Such as `NO_ROWS`. Retry policies can refer to it.
   * @param {string} message
   * @param {TaskErrorOptions} [options]
   */
  constructor(code, message, options = {}) {
    /** Without a type checker, `new TaskError(code, options)` is an easy mistake. @type {any} */
    const second = message;
    const hasOptions = kindOf(second) === 'Object';
    const { retryable, retryAfter, wait, unfit, ...rest } = hasOptions ? { ...second, ...options } : options;
    super(hasOptions ? (second.message ?? code) : message, rest);
    Object.defineProperty(this, TASK_ERROR, { value: true });
    this.name = 'TaskError';
    this.code = code;
    /** @type {boolean} */
    this.retryable = retryable ?? true;
    /** @type {number | undefined} */
    this.retryAfter = retryAfter;
    if (wait || unfit) Object.defineProperty(this, NO_VERDICT, { value: { wait, unfit } });
  }
}

/**
 * @param {any} error
 * @returns {error is TaskError}
 */
export function isTaskError(error) {
  return error?.[TASK_ERROR] === true;
}

/**
 * The `TaskError` that a thrown value is, or that it has among its causes and members. A final one comes first.
 * @param {unknown} thrown
 */
export function findTaskError(thrown) {
  /** @type {Set<any>} */
  const errors = new Set([thrown]);
  for (const error of errors) {
    if (isTaskError(error) || errors.size > WRAPPED_MAX) continue;
    errors.add(error?.cause);
    if (Array.isArray(error?.errors)) for (const member of error.errors) errors.add(member);
  }
  const found = [...errors].filter(isTaskError);
  return found.find((error) => !error.retryable) ?? found.at(0);
}

/**
 * The fields `wait` and `unfit` of `fail`. Other values are left out, because a node would end the session.
 * @param {any} error A `TaskError`, or nothing.
 * @returns {{ wait?: string, unfit?: string }}
 */
export function noVerdictOf(error) {
  if (error?.code === 'TASK_PARKED') return { wait: 'answer' };
  const { wait, unfit } = error?.[NO_VERDICT] ?? {};
  return {
    wait: wait === 'time' ? wait : undefined,
    unfit: ['beforeStart', 'halfway', 'code'].includes(unfit) ? unfit : undefined,
  };
}

/**
 * An error for arguments that are not valid. Nothing was sent.
 * @param {string} detail
 * @param {unknown} [cause]
 */
export function usage(detail, cause) {
  return new OrcError('USAGE', detail, { executed: false, cause });
}

/**
 * @param {unknown} error
 * @param {string} code
 * @returns {error is OrcError}
 */
export function hasCode(error, code) {
  return error instanceof OrcError && error.code === code;
}

/**
 * The message of any thrown value.
 * @param {any} error
 * @returns {string}
 */
export function messageOf(error) {
  try {
    return String(error?.message || error?.code || error);
  } catch {
    return 'an error without text';
  }
}

/** @param {string} message */
export function printWarning(message) {
  console.warn(`orc: ${message}`);
}
