/**
 * Converts sets, maps and errors. Throws a `TypeError` with the place of any value that would be lost.
 * @param {unknown} root
 * @returns {string | undefined}
 */
export declare function writeJson(root: unknown): string | undefined;
/**
 * Unlike `instanceof`, this also works for the objects of another realm, as in Jest.
 * @param {unknown} value
 */
export declare function kindOf(value: unknown): string;
/** @param {any} value */
export declare function simplify(value: any): any;
