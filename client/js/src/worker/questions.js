// Lets a handler ask a person. The task waits for the answer without a slot.

import { path } from '../client/address.js';
import { TaskError, usage } from '../errors.js';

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
export const ASKER = Symbol('asker');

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
export async function ask(context, question) {
  const asker = context?.[ASKER];
  if (!asker) throw usage('ask needs the context of a handler, as in `ask(context, { prompt })`');
  if (asker.hasFlow) {
    const message = "`ask` would interrupt the function's other steps: use `flow.ask`, outside a step";
    throw new TaskError('FLOW_MISUSED', message, { retryable: false });
  }
  const request = { body: { token: asker.ref.token, question }, signal: context.signal };
  const asked = asker.client.request('POST', path`/tasks/${asker.ref.taskId}/questions`, request);
  asker.sent = Promise.allSettled([asker.sent, asked]);
  const { answer } = await asked;
  if (answer) return answer;
  // Parking would abort the questions that the handler asks at the same time.
  await asker.sent;
  const parked = new TaskError('TASK_PARKED', 'the task gave up its slot to wait for an answer', {
    retryable: false,
  });
  asker.park?.(parked);
  throw parked;
}
