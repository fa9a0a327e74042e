// The check before a deployment: replays new code against the journals of live runs.

import { path } from '../client/address.js';
import { findTaskError, hasCode, usage } from '../errors.js';
import { describeFailure } from '../worker/protocol.js';
import { dryRun } from './dry-run.js';
import { StepError } from './values.js';

/** @import { Client } from '../client/client.js' */
/** @import { DurableFunction } from './definition.js' */
/** @import { SyncRequest } from './entries.js' */

/**
 * @typedef {object} ReplayProblem
 * @property {string} function
 * @property {string | null} runId
 * @property {string} taskId
 * @property {string} code `JOURNAL_DIVERGED`, or the code with which the new code would fail outside a step.
 * @property {string} [key] The step that diverges.
 * @property {string} message
 */

/** @typedef {{ timeout?: number, signal?: AbortSignal }} CheckOptions `timeout` limits one replay. Default: 60 s. */

const LIVE = ['blocked', 'queued', 'running', 'retrying'];

/**
 * Reports the runs that these functions would pause or fail. It executes no step, and only reads from the cluster.
 * @param {Client} client
 * @param {Iterable<Pick<DurableFunction, 'name' | 'body'>>} functions
 * @param {CheckOptions} [options]
 * @returns {Promise<{ checked: number, problems: ReplayProblem[] }>}
 */
export async function checkFunctions(client, functions, { timeout = 60_000, signal } = {}) {
  if (typeof functions?.[Symbol.iterator] !== 'function')
    throw usage('checkFunctions needs a list, as in `checkFunctions(client, [newsletter])`');
  /** @type {{ checked: number, problems: ReplayProblem[] }} */
  const report = { checked: 0, problems: [] };
  for (const { name, body } of functions) {
    for await (const { id, runId } of client.tasks.list({ action: name, status: LIVE, signal })) {
      try {
        const problem = await replay(client, id, body, { timeout, signal });
        report.checked++;
        if (problem) report.problems.push({ function: name, runId, taskId: id, ...problem });
      } catch (error) {
        // The task has ended meanwhile.
        if (!hasCode(error, 'NOT_FOUND')) throw error;
      }
    }
  }
  return report;
}

/**
 * @param {Client} client
 * @param {string} id
 * @param {DurableFunction['body']} body
 * @param {CheckOptions} options
 */
async function replay(client, id, body, options) {
  const { name, action, payload, runId, ...rest } = await client.tasks.get(id, { signal: options.signal });
  const { stepId } = /** @type {{ stepId?: string }} */ (rest);
  const route = path`/tasks/${id}/journal`;
  const firstPage = await client.request('GET', route, { signal: options.signal });
  const { input = payload } = firstPage;
  const task = { id, name, action, payload: input, runId: runId ?? undefined, stepId };
  /** @type {unknown} */
  let readError;
  const sync = async (/** @type {SyncRequest} */ { after }, /** @type {AbortSignal} */ signal) => {
    if (after === 0) return firstPage;
    return client.request('GET', route, { query: { after }, signal }).catch((error) => {
      readError = error;
      throw error;
    });
  };
  const outcome = await dryRun(body, { task, sync }, { ...options, client });
  if (readError) throw readError;
  if (outcome.type === 'diverged')
    return { code: 'JOURNAL_DIVERGED', key: outcome.key, message: outcome.message };
  if (outcome.type === 'returned' || outcome.type === 'parked') return undefined;
  // The old code would end with a recorded failure too.
  if (findTaskError(outcome.error) instanceof StepError) return undefined;
  const { code, message } = describeFailure(outcome.error).error;
  return { code, message };
}
