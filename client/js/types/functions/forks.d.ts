import { Branch } from './branch.js';
export type Code = (branch: Branch) => unknown;
export type Fork = {
    name: string;
    key?: string;
    codes: Code[];
};
/** @import { Result } from './branch.js' */
/** @typedef {(branch: Branch) => unknown} Code */
/** @typedef {{ name: string, key?: string, codes: Code[] }} Fork */
/**
 * Returns the values of all branches. After a failure the others still run, so that timing decides nothing.
 * @param {Branch} parent
 * @param {Fork} fork
 * @param {number} concurrency
 */
export declare function runAll(parent: Branch, { name, key, codes }: Fork, concurrency: number): Promise<unknown[]>;
/**
 * Returns the position and the value of the first branch that ends.
 * @param {Branch} parent
 * @param {Fork} fork
 */
export declare function runRace(parent: Branch, { name, key, codes }: Fork): Promise<{
    position: any;
    value: unknown;
}>;
