// The text of the values that handlers log and throw.

import { messageOf } from '../errors.js';
import { kindOf, simplify } from '../json.js';

const CHAIN_LENGTH_MAX = 16;

/**
 * The text of the arguments of `log`.
 * @param {any[]} values
 */
export function logText(values) {
  const [first, index, list] = values;
  // `lines.forEach(log)` also passes the index and the list.
  const isItem =
    values.length === 3 && Array.isArray(list) && Number.isInteger(index) && list[index] === first;
  return (isItem ? [first] : values)
    .map((value) => (isError(value) ? traceOf(value) : show(value)))
    .join(' ');
}

/**
 * The stacks of an error and its causes. Other fields are left out, because they often hold a request's headers.
 * @param {unknown} thrown
 */
export function traceOf(thrown) {
  return chainOf(thrown).map(show).join('\ncaused by: ');
}

/**
 * The messages of an error and its causes, such as `fetch failed: connect ECONNREFUSED`.
 * @param {unknown} thrown
 */
export function summaryOf(thrown) {
  return chainOf(thrown)
    .map((error) => (isError(error) || typeof error?.message === 'string' ? messageOf(error) : show(error)))
    .reduce((summary, text) => (summary.includes(text) ? summary : `${summary}: ${text}`));
}

/**
 * @param {any} thrown
 * @returns {any[]}
 */
function chainOf(thrown) {
  const chain = new Set([thrown]);
  for (const error of chain) {
    const members = Array.isArray(error?.errors) ? error.errors.filter(isError) : [];
    for (const inner of [error?.cause, ...members]) {
      if (inner !== undefined && inner !== null && chain.size < CHAIN_LENGTH_MAX) chain.add(inner);
    }
  }
  return [...chain];
}

/**
 * @param {any} value
 * @returns {string}
 */
function show(value) {
  try {
    // In some browsers, a stack lacks the message.
    if (isError(value))
      return value.stack?.includes(value.message) ? value.stack : `${value}\n${value.stack ?? ''}`;
    if (typeof value !== 'object' || value === null) return String(value);
    const hasOwnText = value.toString && !Array.isArray(value) && !String(value).startsWith('[object ');
    return hasOwnText ? String(value) : lenientJson(value);
  } catch {
    return `(${kindOf(value)} without text)`;
  }
}

/** @param {object} root */
function lenientJson(root) {
  /** @type {{ given: unknown, value: unknown }[]} */
  const path = [];
  return JSON.stringify(root, function (key, given) {
    if (isError(this[key])) return String(this[key]);
    if (typeof given !== 'object')
      return typeof given === 'boolean' || Number.isFinite(given) ? given : String(given);
    while (path.length > 0 && path.at(-1)?.value !== this) path.pop();
    if (path.some((outer) => outer.given === given)) return '(circular)';
    const value = simplify(given);
    path.push({ given, value });
    return value;
  });
}

/**
 * @param {unknown} value
 * @returns {boolean}
 */
function isError(value) {
  return value instanceof Error || kindOf(value) === 'Error';
}
