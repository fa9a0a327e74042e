// Replays a function against a journal. No step is executed, and nothing is written.

import { TimeLimit } from '../time.js';
import { execute } from './execution.js';
import { finalError } from './values.js';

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
export async function dryRun(body, source, { client, timeout = Number.POSITIVE_INFINITY, signal } = {}) {
  const limit = new TimeLimit(timeout, signal);
  const refuse = () => Promise.reject(finalError('INTERNAL', 'a dry run executes nothing'));
  const host = {
    ...source,
    context: detachedContext({ signal: limit.signal, client }),
    hasEntries: true,
    isDry: true,
    spend: refuse,
    pause: refuse,
    now: Date.now,
    draining: AbortSignal.abort(),
  };
  const outcome = await execute(host, body);
  limit.release();
  signal?.throwIfAborted();
  if (outcome.type !== 'aborted' || !limit.signal.aborted) return outcome;
  const message = `the replay did not end within ${timeout} ms: move slow work into a step`;
  return { ...outcome, error: finalError('DEADLINE_EXCEEDED', message) };
}

/**
 * The context of a function that no worker executes.
 * @param {{ signal: AbortSignal, client?: Client, log?: TaskContext['log'] }} fields
 * @returns {TaskContext}
 */
export function detachedContext({ signal, client, log = () => {} }) {
  const deadline = new Date(Date.now() + 3_600_000);
  const attempt = { attempt: 1, attemptsMax: 1, deadline, credential: undefined };
  return { ...attempt, signal, log, heartbeat() {}, client: /** @type {Client} */ (client) };
}
