import type { Query } from './address.js';
import type { Transport } from './transport.js';
export type ReadOptions = {
    signal?: AbortSignal;
};
export type WaitOptions = {
    timeout?: number;
    signal?: AbortSignal;
};
/** @import { Query } from './address.js' */
/** @import { Transport } from './transport.js' */
/** @typedef {{ signal?: AbortSignal }} ReadOptions */
/** @typedef {{ timeout?: number, signal?: AbortSignal }} WaitOptions Without `timeout`, there is no limit. */
/**
 * Yields the items of all pages.
 * @param {Transport} transport
 * @param {string} path
 * @param {Query & ReadOptions | ReadOptions} filter
 * @returns {AsyncGenerator<any, void, void>}
 */
export declare function listItems(transport: Transport, path: string, { signal, ...filter }: (Query & ReadOptions) | ReadOptions): AsyncGenerator<any, void, void>;
