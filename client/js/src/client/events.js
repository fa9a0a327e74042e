import { writeQuery } from './address.js';
import { followEvents } from './stream.js';

/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { ClusterEvent } from './wire.js' */

/**
 * @typedef {object} EventFilter
 * @property {string[]} [types] Patterns such as `workflow.*`.
 * @property {string} [run]
 * @property {string} [key]
 * @property {string} [component]
 * @property {number} [since] Selects the events after this `seq`.
 */

/** The record of all changes in the cluster. */
export class Events {
  #transport;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * Opens a stream. Without `since`, it has the events that follow this call. The stream ends when the signal
   * aborts, and throws `EVENTS_COMPACTED` or `CLUSTER_REPLACED` rather than skip events.
   * @param {EventFilter & ReadOptions} [filter]
   * @returns {Promise<AsyncGenerator<ClusterEvent, void, void>>}
   */
  async stream({ since, signal, ...filter } = {}) {
    // A token that is limited to workflows may only ask for the events of a run.
    const start = since ?? (await this.page({ run: filter.run, limit: 1, signal })).lastSeq;
    const cluster = start === since ? undefined : this.#transport.cluster;
    return followEvents(this.#transport, `/events/stream${writeQuery(filter)}`, start, signal, cluster);
  }

  /**
   * Reads stored events, oldest first. `lastSeq` is the newest event of the cluster.
   * @param {EventFilter & { limit?: number } & ReadOptions} [filter]
   * @returns {Promise<{ items: ClusterEvent[], firstSeq: number, lastSeq: number }>}
   */
  async page({ signal, ...query } = {}) {
    return this.#transport.call('GET', '/events', { query, signal });
  }

  /**
   * Records an event of your own, which can trigger workflows.
   * @param {string} type
   * @param {unknown} [data]
   * @param {CallOptions} [options]
   */
  async post(type, data, options) {
    await this.#transport.call('POST', '/events', { ...options, body: { type, data } });
  }
}
