/**
 * The first 128 bits of the SHA-256 of a value's JSON with sorted keys, in hexadecimal. The secrets are hidden first,
 * so that the journal confirms no guess of them, and their rotation changes no digest.
 * @param {unknown} value A result of `JSON.parse`.
 * @param {readonly string[]} [secrets]
 */
export declare function digestOf(value: unknown, secrets?: readonly string[]): string;
/**
 * @param {any} value
 * @returns {string}
 */
export declare function sortedJson(value: any): string;
