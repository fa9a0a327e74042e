// Connects the engine to an attempt of a worker, and through it to the cluster.

import { path } from '../client/address.js';
import { hasCode, OrcError, TaskError, usage } from '../errors.js';
import { sleep } from '../time.js';
import { isRefusal } from '../worker/protocol.js';
import { ASKER } from '../worker/questions.js';
import { never } from './branch.js';
import { execute } from './execution.js';
import { finalError } from './values.js';

/** @import { TaskContext } from '../worker/attempt.js' */
/** @import { AskingContext } from '../worker/questions.js' */
/** @import { Host } from './execution.js' */
/** @import { FunctionBody } from './flow.js' */

/**
 * What an attempt lends to the function that it executes.
 * @typedef {object} Lease
 * @property {import('../worker/attempt.js').AssignedTask} task
 * @property {boolean} hasEntries
 * @property {string[]} secrets
 * @property {import('../worker/outlet.js').Outlet} outlet
 * @property {() => void} restartClock
 * @property {(error: unknown, ending?: { wait: string, seen?: number }) => void} fail
 */

const RESEND_PAUSE = 250;

/**
 * Gives any handler a `Flow`, once. If the function must wait, the promise never settles, and the handler starts
 * again later.
 * @template Output
 * @param {TaskContext} context The second argument of the handler.
 * @param {FunctionBody<any, Output>} body Gets the payload of the task, or the input of the last `restart`.
 * @returns {Promise<Output>}
 */
export async function withFlow(context, body) {
  const asker = /** @type {AskingContext} */ (context)?.[ASKER];
  if (!asker?.lease || typeof body !== 'function')
    throw usage('withFlow needs the context of a handler, as in `withFlow(context, (input, flow) => …)`');
  const lease = asker.lease(context);
  asker.hasFlow = true;
  const outcome = await execute(hostOf(context, asker, lease), body);
  asker.hasFlow = false;
  switch (outcome.type) {
    case 'returned':
      return /** @type {Output} */ (outcome.value);
    case 'threw':
      throw outcome.error;
    case 'aborted':
      lease.fail(outcome.error);
      break;
    case 'diverged':
      lease.fail(finalError('JOURNAL_DIVERGED', outcome.message), { wait: 'resume' });
      break;
    case 'parked':
      lease.fail(finalError('TASK_PARKED', 'the function waits without a slot'), {
        wait: 'journal',
        seen: outcome.seen,
      });
  }
  return never();
}

/**
 * @param {TaskContext} context
 * @param {import('../worker/questions.js').Asker} asker Its client has the token of the worker.
 * @param {Lease} lease
 * @returns {Host}
 */
function hostOf(context, { client, ref }, { task, hasEntries, secrets, outlet, restartClock }) {
  const headers = { 'content-type': 'application/json' };
  /**
   * Repeats a call for as long as it takes.
   * @param {string} route
   * @param {{ entries?: { key: string }[], wait?: number, [field: string]: unknown }} fields
   * @param {AbortSignal} signal
   */
  async function post(route, fields, signal) {
    const body = JSON.stringify({ token: ref.token, ...fields });
    for (;;) {
      if (fields.entries) restartClock();
      try {
        return await client.request('POST', route, { body, headers, wait: fields.wait, signal });
      } catch (error) {
        if (!(error instanceof OrcError)) throw error;
        if (isRefusal(error)) throw failureOf(error, fields.entries);
      }
      await sleep(RESEND_PAUSE, signal);
    }
  }
  return {
    task,
    context,
    hasEntries,
    secrets,
    sync: (request, signal) => post(path`/tasks/${ref.taskId}/journal`, request, signal),
    spend: (costUsd, signal) => post(path`/tasks/${ref.taskId}/spending`, { costUsd }, signal),
    pause: sleep,
    now: () => Date.now() + outlet.clockOffset,
    draining: outlet.drain.signal,
    // A task without a run cannot park.
    isLeaving: () => outlet.drain.signal.aborted && Boolean(task.runId),
  };
}

/**
 * @param {OrcError} refusal
 * @param {{ key: string }[]} [entries]
 */
function failureOf(refusal, entries = []) {
  const { code, message, status } = refusal;
  // Another attempt can have another worker or a valid token.
  const retryable = status === 401 || status === 403 || hasCode(refusal, 'STALE_ATTEMPT');
  const keys = entries.slice(0, 3).map(({ key }) => key);
  const subject =
    keys.length > 0 ? `${keys.join(', ')}${entries.length > 3 ? ', …' : ''} was not recorded: ` : '';
  return new TaskError(code, subject + message, { retryable });
}
