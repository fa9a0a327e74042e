// Finds the leader among the addresses of a client. No other address is contacted, whatever a node reports.

import { onAbort, TimeLimit } from '../time.js';

/** @import { Http, HttpResponse } from '../platform/index.js' */

/** @typedef {{ position: number, name: string }} Leader */

/**
 * @typedef {object} SearchResult
 * @property {Leader} [leader]
 * @property {Set<number>} unready The awaited positions that did not answer with 200.
 */

const SEARCH_TIMEOUT = 500;
const PAUSE_MIN = 1000;
const PAUSE_MAX = 30_000;

export class LeaderFinder {
  #nodes;
  #connections;
  #onFound;
  /** The leader that followers report, and the number of searches that these reports have started. */
  #reported = { name: '', searchCount: 0 };
  #searchedAt = Number.NEGATIVE_INFINITY;
  /** @type {Promise<unknown>} */
  #latest = Promise.resolve();
  /** The search that has not begun yet. @type {{ awaited: Set<number>, result: Promise<SearchResult> } | undefined} */
  #queued;

  /**
   * @param {string[]} nodes
   * @param {() => Promise<Http>} connections
   * @param {(position: number) => void} onFound
   */
  constructor(nodes, connections, onFound) {
    this.#nodes = nodes;
    this.#connections = connections;
    this.#onFound = onFound;
  }

  /**
   * Starts a search in the background if the answer is from a follower. The pauses grow, because the leader
   * may have none of the client's addresses.
   * @param {HttpResponse} response
   */
  notice(response) {
    const name = response.header('orc-leader');
    if (!name || name === response.header('orc-node')) return;
    if (name !== this.#reported.name) this.#reported = { name, searchCount: 0 };
    const pause = Math.min(PAUSE_MIN * 2 ** Math.max(this.#reported.searchCount - 1, 0), PAUSE_MAX);
    if (performance.now() < this.#searchedAt + pause) return;
    this.#searchedAt = performance.now();
    this.#reported.searchCount++;
    this.#enqueue();
  }

  /**
   * Searches and waits for the result. Never rejects.
   * @param {AbortSignal} signal Ends the wait.
   * @param {number} [awaited] A position whose answer is needed even if the leader answers first.
   * @returns {Promise<SearchResult>}
   */
  async find(signal, awaited) {
    const search = this.#enqueue();
    if (awaited !== undefined) search.awaited.add(awaited);
    // This timer keeps the process alive, which the search does not.
    const limit = new TimeLimit(4 * SEARCH_TIMEOUT, signal);
    const abandoned = new Promise((resolve) => onAbort(limit.signal, () => resolve({ unready: new Set() })));
    return Promise.race([search.result, abandoned]).finally(() => limit.release());
  }

  /** A running search is not joined, because its answers may be older than the reason for this one. */
  #enqueue() {
    if (this.#queued) return this.#queued;
    const awaited = /** @type {Set<number>} */ (new Set());
    const result = this.#latest.then(() => {
      this.#queued = undefined;
      return this.#search(awaited);
    });
    this.#latest = result;
    this.#queued = { awaited, result };
    return this.#queued;
  }

  /**
   * @param {Set<number>} awaited
   * @returns {Promise<SearchResult>}
   */
  async #search(awaited) {
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(), SEARCH_TIMEOUT).unref();
    /** @type {SearchResult} */
    const result = { unready: new Set() };
    const probes = this.#nodes.map(async (node, position) => {
      const ready = await this.#probe(node, controller.signal);
      if (awaited.delete(position) && !ready) result.unready.add(position);
      const name = ready?.header('orc-node');
      if (!result.leader && name && name === ready?.header('orc-leader')) {
        result.leader = { position, name };
        this.#onFound(position);
      }
      if (result.leader && awaited.size === 0) controller.abort();
    });
    await Promise.all(probes);
    clearTimeout(timer);
    return result;
  }

  /**
   * Returns the answer of a node that is ready.
   * @param {string} node
   * @param {AbortSignal} signal
   */
  async #probe(node, signal) {
    try {
      const http = await this.#connections();
      const request = { method: 'GET', url: `${node}/readyz`, headers: {}, signal, isBackground: true };
      const response = await http(request);
      // After the whole body, the connection can serve the next call.
      for await (const _ of response.body);
      return response.status === 200 ? response : undefined;
    } catch {
      return undefined;
    }
  }
}
