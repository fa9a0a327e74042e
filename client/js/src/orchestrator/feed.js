// Applies the events of the cluster to the caches of an orchestrator: each event once, and in order.

import { transportOf } from '../client/client.js';
import { followEvents } from '../client/stream.js';
import { hasCode, OrcError } from '../errors.js';
import { sleep } from '../time.js';

/** @import { Client } from '../client/client.js' */
/** @import { ClusterEvent } from '../client/wire.js' */

/**
 * @typedef {object} FeedReader
 * @property {() => Promise<void>} load Reads the current state. Events that it already includes may follow.
 * @property {(event: ClusterEvent) => Promise<void>} apply
 * @property {(error: unknown) => void} report
 */

const RETRY_PAUSE = 1000;

export class Feed {
  #client;
  #reader;
  #signal;
  /** The `seq` of the last event that was applied. */
  #position = 0;
  /** The id of the cluster from which the caches were loaded. @type {string | undefined} */
  #cluster;
  #isReplaced = false;
  /** Lets one job at a time change the caches. */
  #jobs = Promise.resolve();
  #pulling = Promise.resolve();
  /** @type {Promise<void> | undefined} */
  #nextPull;

  /**
   * @param {Client} client
   * @param {FeedReader} reader
   * @param {AbortSignal} signal
   */
  constructor(client, reader, signal) {
    this.#client = client;
    this.#reader = reader;
    this.#signal = signal;
  }

  async start() {
    await this.#load();
    await this.catchUp();
    this.#follow();
  }

  /**
   * Resolves when all events before this call are applied. It reads them itself, because the node of the stream
   * may lag or hang. Concurrent callers share a request.
   */
  catchUp() {
    this.#nextPull ??= this.#pulling.then(() => {
      this.#nextPull = undefined;
      const pull = this.#pull();
      // The callers get the error. The next pull only needs to know that this one has ended.
      this.#pulling = pull.catch(() => {});
      return pull;
    });
    return this.#nextPull;
  }

  async #pull() {
    for (let end; ;) {
      const since = this.#position;
      try {
        const { items, lastSeq } = await this.#client.events.page({
          since,
          limit: 500,
          signal: this.#signal,
        });
        const { cluster } = transportOf(this.#client);
        this.#cluster ??= cluster;
        // An older node does not name its cluster.
        this.#isReplaced ||= cluster !== this.#cluster || lastSeq < since;
        if (this.#isReplaced) throw replaced();
        await this.#apply(items);
        end ??= lastSeq;
        if (items.length === 0 || this.#position >= end) return;
      } catch (error) {
        if (!hasCode(error, 'EVENTS_COMPACTED')) throw error;
        await this.#reload(since, error);
      }
    }
  }

  async #follow() {
    const signal = this.#signal;
    const transport = transportOf(this.#client);
    for (let isReported = false; !signal.aborted; await sleep(RETRY_PAUSE, signal)) {
      try {
        await this.catchUp();
        isReported = false;
        const events = followEvents(transport, '/events/stream', this.#position, signal, this.#cluster);
        for await (const event of events) await this.#apply([event]);
      } catch (error) {
        // After a compaction, `catchUp` loads the state again.
        if (signal.aborted || isReported || hasCode(error, 'EVENTS_COMPACTED')) continue;
        isReported = true;
        this.#reader.report(hasCode(error, 'CLUSTER_REPLACED') ? replaced() : error);
      }
    }
  }

  /** @param {ClusterEvent[]} events */
  #apply(events) {
    return this.#exclusively(async () => {
      for (const event of events) {
        if (event.seq <= this.#position || this.#signal.aborted) continue;
        this.#position = event.seq;
        await this.#reader.apply(event);
      }
    });
  }

  /**
   * @param {number} since The position after which events are missing.
   * @param {unknown} error
   */
  #reload(since, error) {
    return this.#exclusively(async () => {
      if (this.#position !== since) return;
      await this.#load();
      this.#reader.report(error);
    });
  }

  async #load() {
    const { lastSeq } = await this.#client.events.page({ limit: 1, signal: this.#signal });
    await this.#reader.load();
    this.#position = lastSeq;
  }

  /** @param {() => Promise<void>} job */
  #exclusively(job) {
    const done = this.#jobs.then(job);
    this.#jobs = done.catch(() => {});
    return done;
  }
}

function replaced() {
  const detail = 'the caches cannot follow the cluster, because it was replaced, or restored from a backup';
  return new OrcError('CLUSTER_REPLACED', detail, { hint: 'create a new orchestrator' });
}
