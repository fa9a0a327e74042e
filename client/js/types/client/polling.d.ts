import type { Query } from './address.js';
import type { Transport } from './transport.js';
import type { LogLine } from './wire.js';
export type ReadOptions = {
    signal?: AbortSignal;
};
export type WaitOptions = {
    timeout?: number;
    signal?: AbortSignal;
};
/** @import { Query } from './address.js' */
/** @import { Transport } from './transport.js' */
/** @import { LogLine } from './wire.js' */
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
/**
 * Yields the lines that a log has now.
 * @param {Transport} transport
 * @param {string} path
 * @param {{ step?: string, failed?: boolean, q?: string, tail?: number } & ReadOptions} filter
 * @returns {AsyncGenerator<LogLine, void, void>}
 */
export declare function logLines(transport: Transport, path: string, { signal, tail, ...filter }: {
    step?: string;
    failed?: boolean;
    q?: string;
    tail?: number;
} & ReadOptions): AsyncGenerator<LogLine, void, void>;
