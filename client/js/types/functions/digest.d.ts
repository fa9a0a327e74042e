/**
 * The first 128 bits of the SHA-256 of a value's JSON with sorted keys, in hexadecimal. Each scalar with a secret is left
 * out, so that the journal confirms no guess of it. The digest then ends with the places of these scalars.
 * @param {unknown} value A result of `JSON.parse`.
 * @param {readonly string[]} [secrets]
 */
export declare function digestOf(value: unknown, secrets?: readonly string[]): string;
/**
 * Whether a value has a recorded digest. The secrets may have changed since, and a check does not know them.
 * @param {unknown} value
 * @param {string} recorded
 */
export declare function hasDigest(value: unknown, recorded: string): boolean;
/**
 * @param {any} value
 * @returns {string}
 */
export declare function sortedJson(value: any): string;
