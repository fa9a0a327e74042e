// What the parts of an orchestrator share: the client, the feed of events, the settings and the lifetime.

import { Client } from '../client/client.js';
import { messageOf, OrcError, printWarning } from '../errors.js';
import { environment, loadPlatform } from '../platform/index.js';
import { settleAll, TimeLimit } from '../time.js';
import {
  clusterSettings,
  mergeConfig,
  overruledSettings,
  unneededSettings,
  withDefaults,
  withInherited,
} from './config.js';
import { Feed } from './feed.js';
import { MissingWorkers } from './missing-workers.js';

/** @import { ClusterEvent } from '../client/wire.js' */
/** @import { DevCluster } from '../platform/index.js' */
/** @import { OrchestratorConfig } from './config.js' */

/**
 * How a part of the orchestrator takes part in the connection.
 * @typedef {object} Part
 * @property {() => Promise<void>} [load] Fills the part's cache: at the start, and after events were lost.
 * @property {(event: ClusterEvent) => unknown} [apply]
 * @property {() => Promise<void>} [start]
 * @property {() => Promise<void>} [stop]
 */

/** Relative to the working directory. */
const DEFAULT_STORAGE_PATH = '.orc-data';

export class Connection {
  /** @type {Part[]} */
  #parts = [];
  #life = new AbortController();
  /** @type {Client | undefined} */
  #client;
  /** @type {Feed | undefined} */
  #feed;
  /** @type {DevCluster | undefined} */
  #devCluster;
  #report;
  /** The settings of the cluster, kept current. @type {Record<string, any>} */
  clusterConfig = {};
  /** Whether the data of the cluster is deleted when the connection closes. */
  isTemporary = false;
  /** The counts since the start, for `getStatus`. @type {Map<string, number>} */
  #counts = new Map();

  /**
   * @param {OrchestratorConfig} config
   * @param {(error: OrcError) => void} report
   */
  constructor(config, report) {
    /** Only the settings that the user gave. For the others, the values of the cluster apply. */
    this.given = mergeConfig(config);
    this.warn = config.onWarning ?? printWarning;
    this.#report = report;
    /** @type {MissingWorkers} */
    this.missingWorkers = new MissingWorkers(this);
  }

  get client() {
    return this.assertOpen();
  }

  assertOpen() {
    if (this.#client) return this.#client;
    const hint = 'call `await orchestrator.initialize()` first, and `shutdown()` last';
    throw new OrcError('NOT_INITIALIZED', 'the orchestrator is not running', { executed: false, hint });
  }

  /** Aborts when the connection is closed. */
  get signal() {
    return this.#life.signal;
  }

  /** @param {Part} part */
  join(part) {
    this.#parts.push(part);
  }

  /** Joins the given cluster, or starts one. */
  async open() {
    this.#life = new AbortController();
    const isJoined = (this.given.url ?? environment('ORC_ADDR')) !== undefined;
    if (isJoined) this.#client = new Client(this.given);
    else await this.#startCluster();

    const reader = {
      load: () => this.#load(),
      apply: this.#apply.bind(this),
      report: this.report.bind(this),
    };
    this.#feed = new Feed(this.client, reader, this.signal);
    await this.#feed.start();
    await Promise.all(this.#parts.map((part) => part.start?.()));

    const overruled = overruledSettings(this.given, this.clusterConfig);
    if (overruled.length > 0)
      this.warn(
        `the cluster keeps its settings: ${overruled.join('; ')}. configureCluster() changes them for all its users`,
      );
    const unneeded = unneededSettings(this.given, isJoined);
    if (unneeded.length > 0) this.warn(`these settings have no effect: ${unneeded.join('; ')}`);
  }

  /** Handlers can use the client until their workers have drained. */
  async close() {
    try {
      await settleAll(this.#parts.map((part) => part.stop?.()));
    } finally {
      this.#life.abort(new OrcError('NOT_INITIALIZED', 'the orchestrator was shut down'));
      this.#client = undefined;
      await this.#devCluster?.stop();
    }
  }

  /**
   * Runs a wait that ends with the caller's signal, and at the latest when the connection is closed.
   * @template Result
   * @param {AbortSignal | undefined} signal
   * @param {(signal: AbortSignal) => Promise<Result>} wait
   */
  async whileOpen(signal, wait) {
    const limit = new TimeLimit(Number.POSITIVE_INFINITY, signal, this.signal);
    return wait(limit.signal).finally(() => limit.release());
  }

  /** Resolves when all earlier events are applied. */
  async catchUp() {
    await this.#feed?.catchUp();
  }

  /** Resolves when the caches hold a write that has just succeeded. */
  async seeWrite() {
    try {
      await this.catchUp();
    } catch (cause) {
      const detail = `the write took effect, but the cache does not have it yet: ${messageOf(cause)}`;
      throw new OrcError('CACHE_BEHIND', detail, { executed: true, cause });
    }
  }

  /**
   * Emits an error that has no caller.
   * @param {unknown} error
   */
  report(error) {
    this.#report(
      error instanceof OrcError ? error : new OrcError('INTERNAL', messageOf(error), { cause: error }),
    );
  }

  /**
   * @param {string} name
   * @param {number} [amount]
   */
  count(name, amount = 1) {
    this.#counts.set(name, this.counted(name) + amount);
  }

  /** @param {string} name */
  counted(name) {
    return this.#counts.get(name) ?? 0;
  }

  async #startCluster() {
    const given = withInherited(this.given);
    const { state, timeout, attemptTimeout } = given;
    this.#devCluster = await this.#startProcess(state);
    // A token in the environment is meant for another cluster.
    this.#client = new Client({ url: this.#devCluster.url, token: null, timeout, attemptTimeout });
    // A folder still has the settings of the previous start.
    const body = clusterSettings(this.isTemporary ? given : withDefaults(given));
    await this.#client.request('PUT', '/cluster/config', { body });
  }

  /** @param {OrchestratorConfig['state']} state */
  async #startProcess({ storagePath, enablePersistence } = {}) {
    const { startDevCluster } = await loadPlatform();
    const folder = storagePath || (enablePersistence ? DEFAULT_STORAGE_PATH : undefined);
    this.isTemporary = !folder;
    return startDevCluster(folder).catch((error) => {
      // A program that names no folder can run several times at once, and in a read-only directory.
      if (storagePath || !error.isFolderUnavailable) throw error;
      this.warn(
        `this cluster is temporary: ${error.detail}. To keep its data, pass \`url\` or state.storagePath`,
      );
      this.isTemporary = true;
      return startDevCluster(undefined);
    });
  }

  async #load() {
    this.clusterConfig = await this.client.request('GET', '/cluster/config', { signal: this.signal });
    await Promise.all(this.#parts.map((part) => part.load?.()));
  }

  /** @param {ClusterEvent} event */
  async #apply(event) {
    if (event.type === 'cluster.configured') this.clusterConfig = event.data.config;
    for (const part of this.#parts) await part.apply?.(event);
  }
}
