import type { Query } from './address.js';
import type { Transport } from './transport.js';
export type ReadOptions = {
    signal?: AbortSignal;
};
export type WaitOptions = {
    timeout?: number;
    signal?: AbortSignal;
};
/**
 * Yields the items of all pages.
 * @param {Transport} transport
 * @param {string} path
 * @param {Query & ReadOptions | ReadOptions} filter
 * @returns {AsyncGenerator<any, void, void>}
 */
export declare function listItems(transport: Transport, path: string, { signal, ...filter }: (Query & ReadOptions) | ReadOptions): AsyncGenerator<any, void, void>;
/**
 * Returns the run or task at `path` once it has ended.
 * @param {Transport} transport
 * @param {string} path
 * @param {WaitOptions} options
 */
export declare function waitForEnd(transport: Transport, path: string, { timeout, signal }: WaitOptions): Promise<any>;
