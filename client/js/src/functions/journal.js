// A worker's copy of one journal. It collects new entries into writes, of which one is in flight.
// The copy changes only by whole answers, so the function never sees half of a write.

import { nextTurn } from '../worker/turns.js';
import { isRestart, WRITE_BYTES_MAX, WRITTEN_MAX } from './entries.js';
import { levelsOf, prefixOf } from './keys.js';
import { repeatedAfterRetry } from './retried.js';
import { bytesOf, finalError } from './values.js';

/** @import { JournalEntry, NewEntry, SyncRequest } from './entries.js' */
/** @import { Host } from './execution.js' */

/**
 * @typedef {object} Write
 * @property {NewEntry} entry
 * @property {{ isStopped: boolean }} branch The entries of a stopped branch are discarded.
 * @property {() => number[]} [drop] Called once all earlier writes have been read.
 */

/** @typedef {Write & { resolve(entry: JournalEntry): void, reject(error: unknown): void }} QueuedWrite */

/** Leaves room for the other fields of a write. */
const BATCH_BYTES_MAX = WRITE_BYTES_MAX - 128 * 1024;
const LOST_RESULTS = ['INVALID_OUTPUT', 'RESULT_TOO_LARGE'];

export class Journal {
  /** The number of the last entry that was read. */
  seen = 0;
  /** The number of the last entry when the attempt began. */
  inherited = 0;
  /** The number of entries since the last restart. */
  size = 0;
  /** The entry with which the journal begins, if it is a restart. @type {JournalEntry | undefined} */
  restart;
  /** Why the function should clean up and end. @type {string | undefined} */
  stopping;
  /** Whether the run was paused when the cluster last answered. */
  isPaused = false;
  /** The number of the `started` or `waiting` entry of each step with effects, call and wait for a signal. @type {Map<string, number>} */
  begun = new Map();
  #host;
  #signal;
  /** @type {Map<string, JournalEntry>} */
  #lastByKey = new Map();
  /** The `waiting` entries below each branch, by its prefix. @type {Map<string, JournalEntry[]>} */
  #waitsByBranch = new Map();
  /** By key. @type {Map<string, (entry: JournalEntry) => void>} */
  #listeners = new Map();
  /** The prefixes of the branches with a failure or a cancel of an earlier run. @type {Set<string>} */
  #failedEarlier = new Set();
  /** @type {QueuedWrite[]} */
  #queue = [];
  #isWriting = false;

  /**
   * @param {Pick<Host, 'sync'>} host
   * @param {AbortSignal} signal Ends all calls.
   */
  constructor(host, signal) {
    this.#host = host;
    this.#signal = signal;
  }

  /** Reads the whole journal, and forgets the entries that a retry of the run does again. */
  async load() {
    const earlier = (await this.#sync({ after: 0 }, this.#signal)).filter((entry) => entry.earlier);
    this.inherited = this.seen;
    const isRepeated = repeatedAfterRetry(earlier);
    for (const entry of earlier)
      if (this.last(entry.key) === entry && isRepeated(entry) && !this.hasLostResult(entry.key))
        this.#lastByKey.delete(entry.key);
  }

  /**
   * Whether a step has had its effects, and has failed only because its result could not be recorded.
   * @param {string} key
   */
  hasLostResult(key) {
    const { kind, error } = this.last(key) ?? {};
    return kind === 'step' && this.begun.has(key) && LOST_RESULTS.includes(error?.code ?? '');
  }

  /** Whether a write is due or in flight. */
  get isWriting() {
    return this.#isWriting;
  }

  /** @param {string} key */
  last(key) {
    return this.#lastByKey.get(key);
  }

  lastEntries() {
    return this.#lastByKey.values();
  }

  /**
   * The entry that ends a wait. It arrives with the answer to a later write or poll.
   * @param {string} key
   * @returns {Promise<JournalEntry>}
   */
  endOf(key) {
    return new Promise((resolve) => {
      const entry = this.last(key);
      if (entry && entry.state !== 'waiting') resolve(entry);
      else this.#listeners.set(key, resolve);
    });
  }

  /**
   * The numbers of the `waiting` entries below a branch that are open or have taken a signal, except those that an
   * inner race has dropped.
   * @param {string} prefix
   */
  waitsBelow(prefix) {
    const entries = this.#waitsByBranch.get(prefix) ?? [];
    // A retry of the run begins its open waits again.
    const newest = new Map(entries.map((entry) => [entry.key, entry]));
    return [...newest.values()]
      .filter(({ key, kind }) => {
        const state = this.last(key)?.state;
        const matters = state === 'waiting' || (kind === 'signal' && state === 'completed');
        return matters && this.racesLostBy(key).length === 0;
      })
      .map(({ number }) => number);
  }

  /**
   * The recorded races that have a call below a loser.
   * @param {string} key
   */
  racesLostBy(key) {
    return levelsOf(key).flatMap(({ prefix, segment, position }) => {
      const fork = position === undefined ? undefined : this.last(prefix + segment);
      return fork?.kind === 'race' && fork.state === 'completed' && (fork.value ?? 0) !== position
        ? [fork]
        : [];
    });
  }

  /**
   * Whether a retry may take the winner of a recorded race further than it got before.
   * @param {JournalEntry} race
   */
  mayContinue({ key, value = 0, earlier = false }) {
    return earlier && this.#failedEarlier.has(prefixOf(key, value));
  }

  /**
   * Returns the last entry of the key after the write, which the cluster may have replaced or already ended.
   * @param {Write} write
   * @returns {Promise<JournalEntry>}
   */
  write(write) {
    return new Promise((resolve, reject) => {
      this.#queue.push({ ...write, resolve, reject });
      if (!this.#isWriting) this.#writeAll();
    });
  }

  /**
   * Waits for new entries, but at most `wait` milliseconds.
   * @param {number} wait
   * @param {AbortSignal} signal
   */
  async poll(wait, signal) {
    await this.#sync({ after: this.seen, wait }, signal);
  }

  async #writeAll() {
    this.#isWriting = true;
    while (this.#queue.length > 0) {
      // The waits of a race must share a write, or the order of the code would choose among early signals.
      await nextTurn();
      const batch = this.#takeBatch();
      if (batch.length === 0) continue;
      await this.#send(batch).catch((error) => {
        for (const { reject } of [...batch, ...this.#queue.splice(0)]) reject(error);
      });
    }
    this.#isWriting = false;
  }

  #takeBatch() {
    const batch = [];
    let [taken, bytes] = [0, 0];
    for (const write of this.#queue) {
      if (!write.branch.isStopped) {
        if (this.#queue.length > 1) bytes += bytesOf(JSON.stringify(write.entry));
        if (batch.length === WRITTEN_MAX || (batch.length > 0 && bytes > BATCH_BYTES_MAX)) break;
        batch.push(write);
      }
      taken++;
    }
    this.#queue.splice(0, taken);
    return batch;
  }

  /** @param {QueuedWrite[]} batch */
  async #send(batch) {
    const after = this.seen;
    const drop = batch.flatMap((write) => write.drop?.() ?? []);
    const entries = batch.map(({ entry }) => entry);
    await this.#sync({ after, entries, ...(drop.length > 0 && { drop }) }, this.#signal);
    for (const { entry, resolve } of batch) {
      const candidates = [this.last(entry.key), entry.kind === 'restart' ? this.restart : undefined];
      const stored = candidates.find((candidate) => candidate && candidate.number > after);
      if (!stored) throw finalError('JOURNAL_LOST', `the journal lacks ${entry.key}, which was just written`);
      resolve(stored);
    }
  }

  /**
   * Sends a request, and reads on to the end of the journal.
   * @param {SyncRequest} request
   * @param {AbortSignal} signal
   */
  async #sync(request, signal) {
    let page = await this.#host.sync(request, signal);
    const entries = [...page.entries];
    for (let last = entries.at(-1); last && last.number < page.length; last = page.entries.at(-1)) {
      page = await this.#host.sync({ after: last.number }, signal);
      entries.push(...page.entries);
    }
    this.stopping ??= page.stopping;
    this.isPaused = page.paused ?? false;
    // A poll and a write overlap, so an entry can arrive twice.
    for (const entry of entries) if (entry.number > this.seen) this.#add(entry);
    return entries;
  }

  /** @param {JournalEntry} entry */
  #add(entry) {
    this.seen = entry.number;
    if (isRestart(entry)) {
      for (const index of [
        this.begun,
        this.#lastByKey,
        this.#waitsByBranch,
        this.#listeners,
        this.#failedEarlier,
      ])
        index.clear();
      [this.restart, this.size] = [entry, 1];
      return;
    }
    this.size++;
    this.#lastByKey.set(entry.key, entry);
    if (entry.earlier && (entry.state === 'failed' || entry.state === 'cancelled'))
      for (const { prefix } of levelsOf(entry.key)) this.#failedEarlier.add(prefix);
    if (entry.state === 'started' || (entry.state === 'waiting' && ['call', 'signal'].includes(entry.kind)))
      this.begun.set(entry.key, entry.number);
    if (entry.state !== 'waiting') {
      this.#listeners.get(entry.key)?.(entry);
      this.#listeners.delete(entry.key);
      return;
    }
    for (const { prefix } of levelsOf(entry.key).slice(1)) {
      if (!this.#waitsByBranch.get(prefix)?.push(entry)) this.#waitsByBranch.set(prefix, [entry]);
    }
  }
}
