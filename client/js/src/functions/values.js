// Checks and converts what a function passes to its `Flow`. Each error names the step.

import { messageOf, TaskError } from '../errors.js';
import { kindOf, writeJson } from '../json.js';
import { VALUE_BYTES_MAX } from './entries.js';

/**
 * What a value is after its way through JSON.
 * @template T
 * @typedef {unknown extends T ? T
 *   : T extends string | number | boolean | null ? T
 *   : T extends void ? null
 *   : T extends { toJSON(): infer Json } ? Recorded<Json>
 *   : T extends ReadonlySet<infer Item> ? Recorded<Item>[]
 *   : T extends ReadonlyMap<any, infer Item> ? Record<string, Recorded<Item>>
 *   : T extends readonly unknown[] ? { -readonly [Index in keyof T]: Recorded<T[Index]> }
 *   : T extends Function | bigint | symbol ? never
 *   : { [Key in keyof T as T[Key] extends Function ? never : Key]:
 *       Recorded<Exclude<T[Key], undefined>> | Extract<T[Key], undefined> }
 * } Recorded
 */

/** @type {Record<string, number>} */
const UNITS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
/** `JSON.stringify` escapes only the unpaired surrogates. An escaped backslash is matched to skip it. */
const ESCAPES = /\\\\|\\ud[89a-f][\da-f]{2}/g;
const encoder = new TextEncoder();

/**
 * The copy of a value that a replay would see.
 * @param {unknown} value
 * @param {string} subject Such as `the result of mail#0`.
 * @param {{ code?: string, isStored?: boolean }} [options] A stored value must fit into an entry.
 * @returns {any}
 */
export function throughJson(value, subject, { code = 'INVALID_PAYLOAD', isStored = false } = {}) {
  let json;
  try {
    json = writeJson(value) ?? 'null';
  } catch (error) {
    throw finalError(code, `${subject} has no JSON form: ${messageOf(error)}`);
  }
  if (isStored && exceeds(json, VALUE_BYTES_MAX)) {
    const sizes = `${bytesOf(json)} bytes, and the limit is ${VALUE_BYTES_MAX}`;
    throw finalError('RESULT_TOO_LARGE', `${subject} has ${sizes}: store it, and pass on a reference`);
  }
  return JSON.parse(json.replace(ESCAPES, (found) => (found === '\\\\' ? found : '\ufffd')));
}

/**
 * The function may change a value, and the execution after scouting needs it as it was recorded.
 * @param {any} value
 */
export function copied(value) {
  return typeof value === 'object' ? JSON.parse(JSON.stringify(value)) : value;
}

/**
 * @param {unknown} duration Milliseconds, or text such as `1h30m`.
 * @param {string} subject
 */
export function millisOf(duration, subject) {
  if (typeof duration === 'number' && Number.isSafeInteger(Math.ceil(duration)))
    return Math.max(0, Math.ceil(duration));
  if (typeof duration === 'string' && /^(\d+(\.\d+)? *(ms|[smhd]) *)+$/.test(duration)) {
    const parts = [...duration.matchAll(/([\d.]+) *(ms|[smhd])/g)];
    const millis = parts.reduce((sum, [, number, unit]) => sum + Number(number) * UNITS[unit], 0);
    if (Number.isSafeInteger(Math.round(millis))) return Math.round(millis);
  }
  const shown = typeof duration === 'string' ? JSON.stringify(duration) : String(duration);
  throw misuse(`${subject} is ${shown}, but must be milliseconds, or text such as "30s" or "7d"`);
}

/**
 * Refuses an unknown option, which might have been meant as a limit.
 * @template {object} Options
 * @param {string} subject
 * @param {Options} options
 * @param {string[]} known
 */
export function checked(subject, options, known = ['key']) {
  if (kindOf(options) !== 'Object')
    throw misuse(`the options of ${subject} must be an object with ${known.join(', ')}`);
  const unknown = Object.keys(options).find((field) => !known.includes(field));
  if (unknown) throw misuse(`${subject} has no option \`${unknown}\`: use ${known.join(', ')}`);
  return options;
}

/** @param {string} text */
export function bytesOf(text) {
  return encoder.encode(text).length;
}

/**
 * @param {string} text
 * @param {number} bytesMax
 */
export function exceeds(text, bytesMax) {
  // A UTF-16 unit takes at most three bytes.
  return text.length * 3 > bytesMax && bytesOf(text) > bytesMax;
}

/**
 * An error that a further attempt would only repeat.
 * @param {string} code
 * @param {string} message
 */
export function finalError(code, message) {
  return new TaskError(code, message, { retryable: false });
}

/** @param {string} message */
export function misuse(message) {
  return finalError('FLOW_MISUSED', message);
}

/** The recorded failure of a step, a call or a wait. It is the same in each execution of the function. */
export class StepError extends TaskError {
  /**
   * @param {string} key
   * @param {{ code: string, message: string }} failure
   */
  constructor(key, { code, message }) {
    super(code, message, { retryable: false });
    this.name = 'StepError';
    /** The key of the entry, such as `charge#0`. */
    this.key = key;
    // The frames would differ between the first execution and a replay.
    this.stack = `${this.name}: ${message}\n    at ${key}`;
  }
}
