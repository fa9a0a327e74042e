/**
 * The first 128 bits of the SHA-256 of a value's JSON with sorted keys, in hexadecimal.
 * @param {unknown} value A result of `JSON.parse`.
 */
export declare function digestOf(value: unknown): string;
/**
 * @param {any} value
 * @returns {string}
 */
export declare function sortedJson(value: any): string;
