// Finds a signal that changed code would lose, because its wait has moved to another key.
//
// Unchanged code has reached all recorded calls of a branch when that branch begins a new wait or ends. So a recorded
// wait that is still unreached then proves a change, whatever the timing of other branches. Calls with explicit keys
// are the exception: they may overlap, and the failure of one may keep another from beginning.

import { prefixOf } from './keys.js';

/** @import { JournalEntry } from './entries.js' */
/** @import { Journal } from './journal.js' */

/** @typedef {{ type: 'diverged', key: string, message: string }} Divergence */

export class Signals {
  #journal;
  /** The keys of the unreached waits for each signal. @type {Map<string, Set<string>>} */
  #unreached = new Map();
  /** The key of the last new wait for each signal that has unreached waits. @type {Map<string, string>} */
  #newWaits = new Map();
  /** Whether each branch that may still reach its waits is in a race, by its prefix. @type {Map<string, boolean>} */
  #branches = new Map();

  /** @param {Journal} journal As it is before the first call. */
  constructor(journal) {
    this.#journal = journal;
    const entries = [...journal.lastEntries()];
    const hasKeyedFailure = entries.some(({ key, error }) => error && isKeyed(key));
    for (const { key, kind } of entries) {
      if (kind !== 'signal' || journal.isLost(key) || (hasKeyedFailure && isKeyed(key))) continue;
      const name = nameOf(key);
      this.#unreached.set(name, (this.#unreached.get(name) ?? new Set()).add(key));
    }
  }

  /** @param {string} key */
  reach(key) {
    this.#unreached.get(nameOf(key))?.delete(key);
  }

  /**
   * Must be called before the first branch of a fork begins.
   * @param {string} fork
   * @param {number} count
   * @param {boolean} isRacing
   */
  expectBranches(fork, count, isRacing) {
    for (let position = 0; position < count; position++)
      this.#branches.set(prefixOf(fork, position), isRacing);
  }

  /**
   * Must be called before a new wait of any kind is written.
   * @param {string} prefix
   * @param {Pick<JournalEntry, 'key' | 'kind'>} wait
   */
  beginWait(prefix, { key, kind }) {
    const name = nameOf(key);
    for (const old of kind === 'signal' ? this.#atRisk(name) : []) {
      if (!this.#mayBeReached(old, key)) return moved(old, key);
      this.#newWaits.set(name, key);
    }
    // The race may end before this wait does.
    return this.#branches.get(prefix) && !key.endsWith(']') ? this.endBranch(prefix) : undefined;
  }

  /** @param {string} prefix */
  endBranch(prefix) {
    this.#branches.delete(prefix);
    for (const [name, key] of this.#newWaits)
      for (const old of this.#atRisk(name, prefix)) if (!isKeyed(old)) return moved(old, key);
    return undefined;
  }

  /**
   * The unreached waits that have taken a signal or still can. A function that cleans up may leave signals behind.
   * @param {string} name
   */
  *#atRisk(name, prefix = '') {
    const journal = this.#journal;
    if (journal.stopping !== undefined) return;
    for (const key of this.#unreached.get(name) ?? []) {
      const state = key.startsWith(prefix) && journal.last(key)?.state;
      if ((state === 'waiting' || state === 'completed') && !journal.isLost(key)) yield key;
    }
  }

  /**
   * @param {string} old
   * @param {string} key
   */
  #mayBeReached(old, key) {
    const [ones, others] = [old.split('/'), key.split('/')];
    const index = ones.findIndex((segment, at) => segment !== others[at]);
    if (index % 2 === 1) return this.#branches.has(`${ones.slice(0, index + 1).join('/')}/`);
    return isKeyed(ones[index]) && isKeyed(others[index]);
  }
}

/** @param {string} key */
function nameOf(key) {
  return key.slice(key.lastIndexOf('/') + 1).split(/[#[]/, 1)[0];
}

/** @param {string} path A key, or one of its segments. */
function isKeyed(path) {
  return path.includes(']');
}

/**
 * @param {string} old
 * @param {string} key
 * @returns {Divergence}
 */
function moved(old, key) {
  const reason = `is no longer reached, so the new wait ${key} would miss its signal`;
  const message = `${old} ${reason}: deploy code that keeps the old wait, and resume the run`;
  return { type: 'diverged', key: old, message };
}
