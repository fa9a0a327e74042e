import { hasCode, usage } from '../errors.js';
import { path, writeQuery } from './address.js';
import { listItems } from './polling.js';
import { followEvents, startOfStream } from './stream.js';

/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { ClusterEvent, Duration, Snapshot, StateEntry, StateVersion } from './wire.js' */

/**
 * @typedef {object} SetOptions
 * @property {number} [ifVersion] Writes only if the key is at this version.
 * @property {boolean} [ifAbsent] Writes only if the key has no value.
 * @property {Duration} [ttl] Deletes the key after this time.
 */

/**
 * @typedef {object} Transaction
 * @property {{ key: string, version?: number, exists?: boolean }[]} [compare]
 * @property {{ op: 'set' | 'delete', key: string, value?: unknown, ttl?: Duration }[]} ops
 */

/**
 * A value is `undefined` where the key has none.
 * @typedef {{ seq: number, key: string, version: number, oldValue: any, newValue: any }} KeyChange
 */

/** @typedef {{ prefix?: string, keepNew?: boolean, dryRun?: boolean }} RestoreOptions */

/** Keys with versioned JSON values. */
export class State {
  #transport;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * @param {string} key
   * @param {ReadOptions} [options]
   * @returns {Promise<StateEntry | undefined>}
   */
  async get(key, options) {
    return this.#transport.call('GET', path`/state/keys/${key}`, options).catch(ignoreNotFound);
  }

  /**
   * @param {string} key
   * @param {unknown} value
   * @param {SetOptions & CallOptions} [options]
   * @returns {Promise<StateEntry>}
   */
  async set(key, value, { ifVersion, ifAbsent, ttl, ...options } = {}) {
    if (value === undefined) throw usage(`${key} cannot be undefined: use null, or delete the key`);
    const headers = { ...ifMatch(ifVersion), ...(ifAbsent && { 'if-none-match': '*' }) };
    return this.#transport.call('PUT', path`/state/keys/${key}`, {
      ...options,
      headers,
      body: { value, ttl },
    });
  }

  /**
   * @param {string} key
   * @param {{ ifVersion?: number } & CallOptions} [options]
   * @returns {Promise<boolean>} Whether the key had a value.
   */
  async delete(key, { ifVersion, ...options } = {}) {
    const request = { ...options, headers: ifMatch(ifVersion) };
    return Boolean(
      await this.#transport.call('DELETE', path`/state/keys/${key}`, request).catch(ignoreNotFound),
    );
  }

  /**
   * Applies all operations if all comparisons hold, and otherwise none.
   * @param {Transaction} transaction
   * @param {CallOptions} [options]
   * @returns {Promise<Record<string, number>>} The new version of each key.
   */
  async transact(transaction, options) {
    return (await this.#transport.call('POST', '/state/txn', { ...options, body: transaction })).versions;
  }

  /**
   * @param {{ prefix?: string } & ReadOptions} [filter]
   * @returns {AsyncGenerator<StateEntry, void, void>}
   */
  list(filter = {}) {
    return listItems(this.#transport, '/state/keys', filter);
  }

  /**
   * Opens a stream of the changes to matching keys. It behaves like `events.stream`.
   * @param {string} pattern `*` matches within one part of a key, and `**` matches any number of parts.
   * @param {{ since?: number } & ReadOptions} [options]
   * @returns {Promise<AsyncGenerator<KeyChange, void, void>>}
   */
  async watch(pattern, { since, signal } = {}) {
    const target = `/state/watch${writeQuery({ pattern })}`;
    const start = since ?? (await this.#startOfWatch(target, signal));
    const cluster = start === since ? undefined : this.#transport.cluster;
    return changes(followEvents(this.#transport, target, start, signal, cluster));
  }

  /**
   * The stored versions of a key, newest first.
   * @param {string} key
   * @param {ReadOptions} [options]
   * @returns {Promise<StateVersion[]>}
   */
  async versions(key, options) {
    const request = this.#transport.call('GET', path`/state/keys/${key}/versions`, options);
    return (await request.catch(ignoreNotFound))?.items ?? [];
  }

  /**
   * Writes the value of an earlier version as a new version.
   * @param {string} key
   * @param {number} version
   * @param {CallOptions} [options]
   * @returns {Promise<StateEntry>}
   */
  async restoreVersion(key, version, options) {
    return this.#transport.call('POST', path`/state/keys/${key}/versions/${version}/restore`, options);
  }

  /**
   * @param {{ name?: string, metadata?: Record<string, unknown> } & CallOptions} [options]
   * @returns {Promise<Snapshot>}
   */
  async createSnapshot({ signal, idempotencyKey, ...body } = {}) {
    return this.#transport.call('POST', '/state/snapshots', { body, signal, idempotencyKey });
  }

  /**
   * Keys that were created after the snapshot are deleted, unless `keepNew` is set.
   * @param {string} id The id or name of the snapshot.
   * @param {RestoreOptions & CallOptions} [options]
   * @returns {Promise<{ snapshotId: string, keys: number, changes?: unknown[] }>}
   */
  async restoreSnapshot(id, { signal, idempotencyKey, ...body } = {}) {
    return this.#transport.call('POST', path`/state/snapshots/${id}/restore`, {
      body,
      signal,
      idempotencyKey,
    });
  }

  /**
   * @param {string} target
   * @param {AbortSignal} [signal]
   * @returns {Promise<number>}
   */
  async #startOfWatch(target, signal) {
    try {
      return (await this.#transport.call('GET', '/events', { query: { limit: 1 }, signal })).lastSeq;
    } catch (error) {
      // A token that is limited to keys cannot read `/events`.
      if (hasCode(error, 'FORBIDDEN')) return startOfStream(this.#transport, target, signal);
      throw error;
    }
  }
}

/**
 * @param {AsyncIterable<ClusterEvent>} events
 * @returns {AsyncGenerator<KeyChange, void, void>}
 */
async function* changes(events) {
  for await (const { seq, data } of events) {
    yield { seq, key: data.key, version: data.version, oldValue: data.oldValue, newValue: data.newValue };
  }
}

/**
 * @param {number | undefined} version
 * @returns {Record<string, string>}
 */
function ifMatch(version) {
  return version === undefined ? {} : { 'if-match': `"${version}"` };
}

/** @param {unknown} error */
function ignoreNotFound(error) {
  if (!hasCode(error, 'NOT_FOUND')) throw error;
  return undefined;
}
