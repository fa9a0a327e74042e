// Keeps a value that is too large for a result as an artifact: a tar archive with the file `value.json`.

import { path } from '../client/address.js';
import { toJson } from '../client/transport.js';
import { hasCode, usage } from '../errors.js';
import { randomId } from '../platform/index.js';
import { ASKER } from './questions.js';

/** @import { Client } from '../client/client.js' */
/** @import { TaskContext } from './attempt.js' */
/** @import { AskingContext } from './questions.js' */

/** @typedef {{ id: string, sha256: string, bytes: number }} ValueReference The reference of an artifact. */

/** In a test's context, the JSON of the stored values by their ids. */
export const VALUES = Symbol('values');
/** @typedef {TaskContext & { [VALUES]?: Map<string, string> }} TestContext */

const FILE = 'value.json';
const BLOCK = 512;
/** The offsets in a tar header. */
const [MODE, OWNER, GROUP, SIZE, TIME, CHECKSUM, TYPE, MAGIC] = [100, 108, 116, 124, 136, 148, 156, 257];
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

/**
 * Stores a JSON value as an artifact of the task's run. Return the reference in place of the value.
 * @param {TaskContext} context The second argument of the handler.
 * @param {unknown} value
 * @returns {Promise<ValueReference>}
 */
export async function storeValue(context, value) {
  const [json, values] = [toJson(value) ?? 'null', /** @type {TestContext} */ (context)?.[VALUES]];
  if (values) {
    const id = `art_${values.size}`;
    values.set(id, json);
    return { id, sha256: '0'.repeat(64), bytes: encoder.encode(json).length };
  }
  const { client, ref } = askerOf(context);
  const { id, sha256, bytes } = await client.request('POST', path`/tasks/${ref.taskId}/artifacts`, {
    query: { token: ref.token, name: `value-${randomId()}` },
    headers: { 'content-type': 'application/octet-stream' },
    body: pack(encoder.encode(json)),
    signal: context.signal,
  });
  return { id, sha256, bytes };
}

/**
 * @template [Value=any]
 * @param {TaskContext} context The second argument of the handler.
 * @param {ValueReference} reference From `storeValue` in this run, or from the payload of the task.
 * @returns {Promise<Value>}
 */
export async function fetchValue(context, reference) {
  const values = /** @type {TestContext} */ (context)?.[VALUES];
  const json = values?.get(reference?.id);
  if (json) return JSON.parse(json);
  if (values) throw usage('fetchValue needs a reference that `storeValue` has returned in this test');
  const asker = askerOf(context);
  if (typeof reference?.id !== 'string') throw usage('fetchValue needs a reference from `storeValue`');
  const download = (/** @type {Client} */ client) =>
    client.request('GET', path`/artifacts/${reference.id}/content`, { signal: context.signal });
  // The attempt's token reads the artifacts of its run, and the worker's token those that the payload names.
  const archive = await download(context.client).catch((error) => {
    if (!hasCode(error, 'FORBIDDEN')) throw error;
    return download(asker.client);
  });
  const text = (/** @type {number} */ start, /** @type {number} */ length) =>
    decoder.decode(archive.subarray(start, start + length));
  if (text(0, FILE.length + 1) !== `${FILE}\0`)
    throw usage(`the artifact ${reference.id} is not from \`storeValue\``);
  return JSON.parse(text(BLOCK, Number.parseInt(text(SIZE, TIME - SIZE), 8)));
}

/** @param {AskingContext} context */
function askerOf(context) {
  const asker = context?.[ASKER];
  if (!asker)
    throw usage('the first argument must be the context of a handler, as in `storeValue(context, value)`');
  return asker;
}

/** @param {Uint8Array} content */
function pack(content) {
  // One header, and two empty blocks at the end.
  const archive = new Uint8Array((Math.ceil(content.length / BLOCK) + 3) * BLOCK);
  const put = (/** @type {number} */ offset, /** @type {string} */ text) =>
    archive.set(encoder.encode(text), offset);
  const octal = (/** @type {number} */ number, /** @type {number} */ digits) =>
    `${number.toString(8).padStart(digits, '0')}\0`;
  put(0, FILE);
  put(MODE, octal(0o644, 7));
  put(OWNER, octal(0, 7));
  put(GROUP, octal(0, 7));
  put(SIZE, octal(content.length, 11));
  put(TIME, octal(0, 11));
  put(CHECKSUM, ' '.repeat(8));
  put(TYPE, '0');
  put(MAGIC, 'ustar\u000000');
  const checksum = archive.subarray(0, BLOCK).reduce((sum, byte) => sum + byte, 0);
  put(CHECKSUM, octal(checksum, 6));
  archive.set(content, BLOCK);
  return archive;
}
