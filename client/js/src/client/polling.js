// Lists with pages, and the options of reads.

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
export async function* listItems(transport, path, { signal, ...filter }) {
  let cursor;
  do {
    /** @type {{ items: unknown[], nextCursor?: string }} */
    const page = await transport.call('GET', path, { query: { limit: 500, ...filter, cursor }, signal });
    yield* page.items;
    cursor = page.nextCursor;
  } while (cursor);
}

/**
 * Yields the lines that a log has now.
 * @param {Transport} transport
 * @param {string} path
 * @param {{ step?: string, failed?: boolean, q?: string, tail?: number } & ReadOptions} filter
 * @returns {AsyncGenerator<LogLine, void, void>}
 */
export async function* logLines(transport, path, { signal, tail, ...filter }) {
  /** @type {Query} */
  let position = tail === undefined ? { limit: 5000 } : { tail };
  for (;;) {
    /** @type {{ items: LogLine[], more: boolean, next: string }} */
    const page = await transport.call('GET', path, { query: { ...filter, ...position }, signal });
    yield* page.items;
    if (!page.more) return;
    position = { limit: 5000, from: page.next };
  }
}
