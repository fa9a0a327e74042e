/**
 * Compiles a pattern of state keys, with the rules of the cluster: `*` matches within one part of a key, and
 * `**` matches any number of parts.
 * @param {string} pattern
 * @returns {(key: string) => boolean}
 */
export declare function compilePattern(pattern: string): (key: string) => boolean;
