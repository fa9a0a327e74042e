// The messages of the worker protocol, and the interface of the connections that carry them.

import { findTaskError, messageOf, OrcError, TaskError } from '../errors.js';
import { writeJson } from '../json.js';
import { summaryOf } from './text.js';

/** @import { Query } from '../client/address.js' */

/**
 * @typedef {object} Registration
 * @property {string} name
 * @property {string} type
 * @property {string} version
 * @property {string[]} capabilities
 * @property {Record<string, string>} labels
 * @property {number} slots
 * @property {number} [ttl]
 */

/** @typedef {{ taskId: string, token: number }} AttemptRef */

/** @typedef {{ type: string, [field: string]: any }} NodeMessage */

/**
 * @typedef {object} LinkOptions
 * @property {string} id The id of the component.
 * @property {number} position The node to connect to.
 * @property {Query} query The parameters of the upgrade to WebSocket.
 * @property {Registration} registration
 * @property {() => AttemptRef[]} held
 * @property {(message: NodeMessage) => void} receive Gets `welcome` first.
 * @property {(duration: number) => void} onBlocked Reports a pause of the heartbeats that ends a session.
 * @property {AbortSignal} signal Ends the connection.
 */

/**
 * One session with the cluster.
 * @typedef {object} Link
 * @property {() => Promise<void>} run Connects, and settles when the session has ended.
 * @property {(line: string) => void} send Takes one message as JSON.
 * @property {() => void} [flush] Sends at once what `send` has collected.
 * @property {number} backlog The size of the messages that wait to be sent.
 */

const MESSAGE_LENGTH_MAX = 4096;
const encoder = new TextEncoder();

/**
 * The JSON of a handler's result. A result that the cluster would refuse fails here, with the reason.
 * @param {unknown} value
 * @param {number} bytesMax
 */
export function encodeResult(value, bytesMax) {
  let json;
  try {
    json = writeJson(value) ?? 'null';
  } catch (error) {
    throw new TaskError('INVALID_OUTPUT', `the result has no JSON form: ${messageOf(error)}`, {
      retryable: false,
    });
  }
  // A UTF-16 unit takes at most three bytes.
  const bytes = json.length * 3 > bytesMax ? encoder.encode(json).length : json.length;
  if (bytes <= bytesMax) return json;
  const message = `the result has ${bytes} bytes, the limit is ${bytesMax}`;
  throw new TaskError('INVALID_OUTPUT', message, { retryable: false });
}

/**
 * A message whose last field is already JSON.
 * @param {object} message
 * @param {string} field
 * @param {string} json
 */
export function withJson(message, field, json) {
  return `${JSON.stringify(message).slice(0, -1)},"${field}":${json}}`;
}

/**
 * The fields that report what a handler has thrown.
 * @param {unknown} thrown
 */
export function describeFailure(thrown) {
  const error = findTaskError(thrown);
  const message = wellFormed(error ? messageOf(error) : summaryOf(thrown), MESSAGE_LENGTH_MAX);
  if (!error) return { error: { code: 'HANDLER_ERROR', message, retryable: true } };
  const { code, retryable, retryAfter = Number.NaN } = error;
  return {
    error: { code: wellFormed(String(code), 128), message, retryable: Boolean(retryable) },
    retryAfter: Number.isSafeInteger(Math.ceil(retryAfter)) ? Math.max(0, Math.ceil(retryAfter)) : undefined,
  };
}

/**
 * Whether an error is a refusal that repeating cannot change. A broken connection is none. Neither are most answers
 * of a proxy, such as a 404 or a maintenance page while it has no backend.
 * @param {unknown} error
 */
export function isRefusal(error) {
  if (!(error instanceof OrcError)) return false;
  const status = error.status ?? 0;
  if (error.retryable || status === 408 || status >= 500) return false;
  return [401, 403, 426].includes(status) || !/^(HTTP_|DECODE$)/.test(error.code);
}

/**
 * Whether a proxy has answered instead of a node, or has dropped the upgrade.
 * @param {unknown} error
 */
export function isFromProxy(error) {
  return error instanceof OrcError && (error.status === 426 || error.code.startsWith('HTTP_'));
}

/**
 * Cuts text, and replaces the unpaired surrogates that UTF-8 cannot hold.
 * @param {string} text
 * @param {number} lengthMax
 */
export function wellFormed(text, lengthMax) {
  return text.slice(0, lengthMax).replace(/\p{Surrogate}/gu, '\ufffd');
}
