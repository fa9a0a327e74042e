// The hash of a step's arguments. Journals outlive releases, so the digest of a value must never change.
// A browser offers SHA-256 only through a promise, and only to secure pages. So it is computed here (FIPS 180-4).

const PRIMES = primes(64);
const INITIAL_STATE = Int32Array.from(PRIMES.slice(0, 8), (prime) => fractionOfRoot(prime, 2n));
const ROUND_CONSTANTS = Int32Array.from(PRIMES, (prime) => fractionOfRoot(prime, 3n));
/** The texts, keys, numbers and literals in JSON. */
const SCALARS = /"[^"\\]*(?:\\.[^"\\]*)*"|[\w.+-]+/g;
const encoder = new TextEncoder();
const schedule = new Int32Array(64);

/**
 * The first 128 bits of the SHA-256 of a value's JSON with sorted keys, in hexadecimal. Each scalar with a secret is left
 * out, so that the journal confirms no guess of it. The digest then ends with the places of these scalars.
 * @param {unknown} value A result of `JSON.parse`.
 * @param {readonly string[]} [secrets]
 */
export function digestOf(value, secrets = []) {
  const json = sortedJson(value);
  const found = secrets
    .map((secret) => JSON.stringify(secret).slice(1, -1))
    .filter((secret) => secret && json.includes(secret));
  let places = 0n;
  for (const [index, scalar] of ((found.length > 0 && json.match(SCALARS)) || []).entries())
    if (found.some((secret) => scalar.includes(secret))) places |= bitOf(index);
  return digestWithout(json, places);
}

/**
 * Whether a value has a recorded digest. The secrets may have changed since, and a check does not know them.
 * @param {unknown} value
 * @param {string} recorded
 */
export function hasDigest(value, recorded) {
  const [, places = '0'] = /-([\da-f]+)$/.exec(recorded) ?? [];
  return digestWithout(sortedJson(value), BigInt(`0x${places}`)) === recorded;
}

/**
 * @param {string} json
 * @param {bigint} places
 */
function digestWithout(json, places) {
  if (!places) return hashOf(json);
  let index = 0;
  const rest = json.replace(SCALARS, (scalar) => (places & bitOf(index++) ? '***' : scalar));
  return `${hashOf(rest)}-${places.toString(16)}`;
}

/** @param {number} index */
function bitOf(index) {
  return 1n << BigInt(index % 64);
}

/** @param {string} json */
function hashOf(json) {
  const text = encoder.encode(json);
  const padded = new Uint8Array(Math.ceil((text.length + 9) / 64) * 64);
  padded.set(text);
  padded[text.length] = 0x80;
  const view = new DataView(padded.buffer);
  view.setBigUint64(padded.length - 8, BigInt(text.length * 8));
  const state = INITIAL_STATE.slice();
  for (let offset = 0; offset < padded.length; offset += 64) compress(state, view, offset);
  return Array.from(state.subarray(0, 4), (word) => (word >>> 0).toString(16).padStart(8, '0')).join('');
}

/**
 * @param {any} value
 * @returns {string}
 */
export function sortedJson(value) {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(sortedJson).join(',')}]`;
  const field = (/** @type {string} */ key) => `${JSON.stringify(key)}:${sortedJson(value[key])}`;
  return `{${Object.keys(value).sort().map(field).join(',')}}`;
}

/**
 * @param {Int32Array} state
 * @param {DataView} view
 * @param {number} offset
 */
function compress(state, view, offset) {
  for (let index = 0; index < 16; index++) schedule[index] = view.getInt32(offset + index * 4);
  for (let index = 16; index < 64; index++) {
    const far = schedule[index - 15];
    const near = schedule[index - 2];
    const mixedFar = rotate(far, 7) ^ rotate(far, 18) ^ (far >>> 3);
    const mixedNear = rotate(near, 17) ^ rotate(near, 19) ^ (near >>> 10);
    schedule[index] = schedule[index - 16] + mixedFar + schedule[index - 7] + mixedNear;
  }
  let [a, b, c, d, e, f, g, h] = state;
  for (let index = 0; index < 64; index++) {
    const choice = (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + ((e & f) ^ (~e & g));
    const majority = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
    const sum = h + choice + ROUND_CONSTANTS[index] + schedule[index];
    h = g;
    g = f;
    f = e;
    e = (d + sum) | 0;
    d = c;
    c = b;
    b = a;
    a = (sum + majority) | 0;
  }
  for (const [index, word] of [a, b, c, d, e, f, g, h].entries()) state[index] += word;
}

/**
 * @param {number} word
 * @param {number} bits
 */
function rotate(word, bits) {
  return (word >>> bits) | (word << (32 - bits));
}

/** @param {number} count */
function primes(count) {
  /** @type {number[]} */
  const found = [];
  for (let number = 2; found.length < count; number++)
    if (found.every((prime) => number % prime !== 0)) found.push(number);
  return found;
}

/**
 * The first 32 bits after the point of a root. `Math.cbrt` may differ between engines.
 * @param {number} number
 * @param {bigint} degree
 */
function fractionOfRoot(number, degree) {
  const scaled = BigInt(number) << (32n * degree);
  let root = 0n;
  for (let bit = 1n << 35n; bit > 0n; bit >>= 1n) if ((root | bit) ** degree <= scaled) root |= bit;
  return Number(BigInt.asIntN(32, root));
}
