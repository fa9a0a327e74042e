// Lists with pages, and the options of reads.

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
export async function* listItems(transport, path, { signal, ...filter }) {
  let cursor;
  do {
    /** @type {{ items: unknown[], nextCursor?: string }} */
    const page = await transport.call('GET', path, { query: { limit: 500, ...filter, cursor }, signal });
    yield* page.items;
    cursor = page.nextCursor;
  } while (cursor);
}
