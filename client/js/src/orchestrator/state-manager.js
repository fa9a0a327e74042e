import { usage } from '../errors.js';
import { callSafely, Emitter } from './emitter.js';
import { compilePattern } from './key-pattern.js';
import { StateCache } from './state-cache.js';

/** @import { RestoreOptions } from '../client/state.js' */
/** @import { CallOptions } from '../client/transport.js' */
/** @import { ClusterEvent, Duration, StateEntry } from '../client/wire.js' */
/** @import { Connection } from './connection.js' */
/** @import { CachedVersion, Change } from './state-cache.js' */

export const StateType = Object.freeze({
  SYSTEM: 'system',
  WORKFLOW: 'workflow',
  TASK: 'task',
  COMPONENT: 'component',
  USER: 'user',
});

export const StateOperation = Object.freeze({
  CREATE: 'create',
  UPDATE: 'update',
  DELETE: 'delete',
  READ: 'read',
});

/**
 * @typedef {object} SetStateOptions
 * @property {Duration | Date} [ttl] Deletes the key after this time, or at this date.
 * @property {number} [ifVersion] Writes only if the key is at this version.
 * @property {boolean} [ifAbsent] Writes only if the key has no value.
 */

/** @typedef {{ version: number, value: any, timestamp: Date | null, metadata: { restoredFrom?: number | string } }} KeyVersion */

/**
 * @typedef {object} Watcher
 * @property {RegExp | string} [keyPattern] A regular expression. Default: all keys.
 * @property {(newValue: any, oldValue: any) => unknown} [condition]
 * @property {(change: Change & { watcherId: string }) => unknown} callback
 */

/**
 * @typedef {object} StateEvents
 * @property {{ key: string, value: any, previousValue: any, operation: 'create' | 'update' | 'delete' }} stateChanged
 * @property {{ key: string, previousValue: any }} stateDeleted
 * @property {{ key: string, value: any }} stateAccessed
 * @property {{ snapshotId: string, metadata: any }} snapshotCreated
 * @property {{ snapshotId: string }} snapshotRestored
 */

/**
 * The state keys of the cluster. Getters read a cache, and each write resolves once the cache holds it.
 * @extends {Emitter<StateEvents>}
 */
export class StateManager extends Emitter {
  #connection;
  #cache;
  #isLoaded = false;
  /** Subscriptions and watchers by id. @type {Map<string, (change: Change) => unknown>} */
  #observers = new Map();
  #observerCount = 0;

  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    this.#cache = new StateCache(connection.given.state?.cachePrefix ?? '');
    connection.join({ load: () => this.#load(), apply: (event) => this.#apply(event) });
  }

  /**
   * @param {string} key
   * @param {unknown} value Any JSON value.
   * @param {SetStateOptions & CallOptions} [options]
   * @returns {Promise<StateEntry>}
   */
  async setState(key, value, { ttl, ifVersion, ifAbsent, signal, idempotencyKey, ...others } = {}) {
    const [unknown] = Object.keys(others);
    if (unknown)
      this.#connection.warn(`setState ignores \`${unknown}\`: the cluster stores only the value of ${key}`);
    const duration = ttl instanceof Date ? Math.max(ttl.getTime() - Date.now(), 1) : ttl;
    const options = { ttl: duration, ifVersion, ifAbsent, signal, idempotencyKey };
    return this.#see(await this.#connection.client.state.set(key, value, options));
  }

  /**
   * A copy of the cached value.
   * @template [Value=any]
   * @param {string} key
   * @param {{ version?: number, defaultValue?: Value }} [options]
   * @returns {Value | null} `defaultValue` or null if there is no such value.
   */
  getState(key, { version, defaultValue } = {}) {
    const versions = this.#cached(key);
    const found = version === undefined ? versions.at(-1) : versions.find((kept) => kept.version === version);
    const value = found ? structuredClone(found.value) : (defaultValue ?? null);
    this.emit('stateAccessed', { key, value });
    return value;
  }

  /**
   * Reads the value from the cluster. It includes every write that any program has completed.
   * @template [Value=any]
   * @param {string} key
   * @param {{ defaultValue?: Value }} [options]
   * @returns {Promise<Value | null>}
   */
  async fetchState(key, { defaultValue } = {}) {
    const entry = await this.#connection.client.state.get(key);
    return entry ? entry.value : (defaultValue ?? null);
  }

  /**
   * The cached keys, sorted.
   * @param {string} [pattern]
   */
  getStateKeys(pattern = '**') {
    this.#connection.assertOpen();
    return this.#cache.keys().filter(compilePattern(pattern)).sort();
  }

  /**
   * @param {string} key
   * @param {{ ifVersion?: number } & CallOptions} [options]
   * @returns {Promise<boolean>} Whether the key had a value.
   */
  async deleteState(key, options) {
    const existed = await this.#connection.client.state.delete(key, options);
    await this.#connection.seeWrite();
    return existed;
  }

  /**
   * The cached versions of a key since it was last created, oldest first.
   * @param {string} key
   * @returns {KeyVersion[]}
   */
  getStateVersions(key) {
    return this.#cached(key).slice(-this.#versionsMax()).map(showVersion);
  }

  /**
   * Writes the value of an earlier version as a new version.
   * @param {string} key
   * @param {number} version
   * @returns {Promise<StateEntry>}
   */
  async restoreStateVersion(key, version) {
    return this.#see(await this.#connection.client.state.restoreVersion(key, version));
  }

  /**
   * @param {{ name?: string, metadata?: Record<string, unknown> } & CallOptions} [options]
   * @returns {Promise<string>} The id of the snapshot.
   */
  async createSnapshot(options) {
    return (await this.#connection.client.state.createSnapshot(options)).id;
  }

  /**
   * Restores all keys of the cluster, or those with a `prefix`. Newer keys are deleted, unless `keepNew` is set.
   * @param {string} id
   * @param {RestoreOptions & CallOptions} [options]
   */
  async restoreSnapshot(id, options) {
    const restored = await this.#connection.client.state.restoreSnapshot(id, options);
    await this.#connection.seeWrite();
    return restored;
  }

  /**
   * Calls back for each change to a matching key, by any program.
   * @param {string} pattern A key, or a pattern such as `app.*` (one part) or `app.**` (any number of parts).
   * @param {(change: Change & { subscriptionId: string }) => unknown} callback
   * @returns {string} The id of the subscription.
   */
  subscribe(pattern, callback) {
    const matches = compilePattern(pattern);
    return this.#observe('subscription', callback, (change, subscriptionId) =>
      matches(change.key) ? callback({ ...structuredClone(change), subscriptionId }) : undefined,
    );
  }

  /**
   * @param {Watcher} watcher
   * @returns {string} The id of the watcher.
   */
  watch({ keyPattern = '', condition = () => true, callback }) {
    const expression = new RegExp(keyPattern);
    return this.#observe('watcher', callback, (change, watcherId) => {
      // Unlike `test`, `search` keeps no position between calls.
      if (change.key.search(expression) < 0) return undefined;
      const copy = structuredClone(change);
      return condition(copy.newValue, copy.oldValue) ? callback({ ...copy, watcherId }) : undefined;
    });
  }

  /**
   * @param {string} id
   * @returns {boolean} Whether the subscription or watcher existed.
   */
  unsubscribe(id) {
    const existed = this.#observers.delete(id);
    if (existed) this.#connection.count(`${id.split('-')[0]}Ended`);
    return existed;
  }

  /** @param {string} id */
  unwatch(id) {
    return this.unsubscribe(id);
  }

  /**
   * @param {'subscription' | 'watcher'} kind
   * @param {unknown} callback
   * @param {(change: Change, id: string) => unknown} observer
   */
  #observe(kind, callback, observer) {
    if (typeof callback !== 'function') throw usage(`the callback of a ${kind} is not a function`);
    const id = `${kind}-${++this.#observerCount}`;
    this.#observers.set(id, (change) => observer(change, id));
    this.#connection.count(kind);
    return id;
  }

  /** @param {string} key */
  #cached(key) {
    this.#connection.assertOpen();
    if (key.startsWith(this.#cache.prefix)) return this.#cache.versions(key);
    throw usage(`${key} does not begin with state.cachePrefix: read it with fetchState`);
  }

  /** @param {StateEntry} entry */
  async #see(entry) {
    // A later revision in the cache proves nothing, because it can come from a cluster that was replaced.
    const isCached = this.#cache
      .versions(entry.key)
      .some(({ rev, version }) => rev === entry.rev && version === entry.version);
    if (entry.key.startsWith(this.#cache.prefix) && !isCached) await this.#connection.seeWrite();
    return entry;
  }

  /** @returns {number} */
  #versionsMax() {
    const { enableVersioning, maxVersions } = this.#connection.clusterConfig.state;
    return enableVersioning ? maxVersions : 1;
  }

  async #load() {
    const changes = await this.#cache.load(this.#connection.client, this.#connection.signal);
    if (this.#isLoaded) for (const change of changes) this.#announce(change);
    else this.#connection.count('stateKeys', changes.length);
    this.#isLoaded = true;
  }

  /** @param {ClusterEvent} event */
  #apply(event) {
    const { snapshotId, metadata } = event.data;
    if (event.type === 'snapshot.created') this.emit('snapshotCreated', { snapshotId, metadata });
    if (event.type === 'snapshot.restored') this.emit('snapshotRestored', { snapshotId });
    const change = event.type === 'state.changed' && this.#cache.apply(event, this.#versionsMax());
    if (change) this.#announce(change);
  }

  /** @param {Change} change */
  #announce(change) {
    this.#connection.count('stateChanged');
    this.#connection.count(
      'stateKeys',
      Number(change.newValue !== undefined) - Number(change.oldValue !== undefined),
    );
    for (const [id, observer] of [...this.#observers])
      callSafely(() => observer(change), id, this.#connection.warn);
    const { key, newValue: value, oldValue: previousValue } = structuredClone(change);
    const operation = value === undefined ? 'delete' : previousValue === undefined ? 'create' : 'update';
    this.emit('stateChanged', { key, value, previousValue, operation });
    if (operation === 'delete') this.emit('stateDeleted', { key, previousValue });
  }
}

/**
 * @param {CachedVersion} cached
 * @returns {KeyVersion}
 */
function showVersion({ version, value, at, restoredFrom }) {
  // The source is a version or the id of a snapshot.
  const metadata = restoredFrom === undefined ? {} : { restoredFrom: Number(restoredFrom) || restoredFrom };
  return { version, value: structuredClone(value), timestamp: at ? new Date(at) : null, metadata };
}
