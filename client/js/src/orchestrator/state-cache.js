// A copy of the state keys with their versions, for getters that cannot wait.

/** @import { Client } from '../client/client.js' */
/** @import { ClusterEvent, StateEntry } from '../client/wire.js' */

/**
 * @typedef {object} CachedVersion
 * @property {number} version
 * @property {any} value
 * @property {number} rev
 * @property {string} [at] Unknown for a key that was written only once, before the cache was loaded.
 * @property {string | number} [restoredFrom]
 */

/** @typedef {{ key: string, oldValue: any, newValue: any, version?: number }} Change */

const LOADERS = 8;

export class StateCache {
  /** The versions of each key since it was last created, oldest first. @type {Map<string, CachedVersion[]>} */
  #keys = new Map();

  /** @param {string} prefix */
  constructor(prefix) {
    this.prefix = prefix;
  }

  keys() {
    return [...this.#keys.keys()];
  }

  /** @param {string} key */
  versions(key) {
    return this.#keys.get(key) ?? [];
  }

  /**
   * Whether the cache has this write or a later one. Versions alone cannot tell, because they start again once
   * the cluster has forgotten a deleted key.
   * @param {{ key: string, rev: number, version: number }} write
   */
  holds({ key, rev, version }) {
    const newest = this.versions(key).at(-1);
    return newest !== undefined && (newest.rev > rev || (newest.rev === rev && newest.version >= version));
  }

  /**
   * Replaces the content with the state of the cluster.
   * @param {Client} client
   * @param {AbortSignal} signal
   * @returns {Promise<Change[]>} The differences from the former content.
   */
  async load(client, signal) {
    /** @type {Map<string, CachedVersion[]>} */
    const loaded = new Map();
    const entries = client.state.list({ prefix: this.prefix, signal });
    const loadEntries = async () => {
      for await (const entry of entries) {
        const versions = await loadVersions(client, entry, signal);
        if (versions.length > 0) loaded.set(entry.key, versions);
      }
    };
    await Promise.all(Array.from({ length: LOADERS }, loadEntries));

    const former = this.#keys;
    this.#keys = loaded;
    return [...new Set([...former.keys(), ...loaded.keys()])].flatMap((key) => {
      const [before, now] = [former.get(key)?.at(-1), loaded.get(key)?.at(-1)];
      if (before?.rev === now?.rev && before?.version === now?.version) return [];
      return [{ key, oldValue: before?.value, newValue: now?.value, version: now?.version }];
    });
  }

  /**
   * @param {ClusterEvent} event A `state.changed` event.
   * @param {number} versionsMax
   * @returns {Change | undefined} The change, unless the cache already had it.
   */
  apply({ rev, at, data: { key, version, newValue, restoredFrom } }, versionsMax) {
    if (!key.startsWith(this.prefix) || this.holds({ key, rev, version })) return undefined;
    const versions = this.versions(key);
    const oldValue = versions.at(-1)?.value;
    if (newValue !== undefined) {
      this.#keys.set(
        key,
        [...versions, { version, value: newValue, rev, at, restoredFrom }].slice(-versionsMax),
      );
    } else if (!this.#keys.delete(key)) return undefined;
    return { key, oldValue, newValue, version };
  }
}

/**
 * @param {Client} client
 * @param {StateEntry} entry
 * @param {AbortSignal} signal
 * @returns {Promise<CachedVersion[]>}
 */
async function loadVersions(client, { key, version, value, rev }, signal) {
  if (version === 1) return [{ version, value, rev }];
  const newestFirst = await client.state.versions(key, { signal });
  const deletion = newestFirst.findIndex((stored) => stored.value === undefined);
  const kept = deletion < 0 ? newestFirst : newestFirst.slice(0, deletion);
  return kept.reverse().map((stored) => ({ value: undefined, ...stored }));
}
