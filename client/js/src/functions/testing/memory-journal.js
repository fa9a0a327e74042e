// The cluster's side of one journal, in memory and with a virtual clock.

import { onAbort } from '../../time.js';
import { isRestart, VALUE_BYTES_MAX, WRITE_BYTES_MAX, WRITTEN_MAX } from '../entries.js';
import { bytesOf, exceeds, finalError, millisOf } from '../values.js';

/** @import { Failure } from '../../client/wire.js' */
/** @import { JournalEntry, JournalPage, NewEntry, SyncRequest } from '../entries.js' */

/** @typedef {{ number: number, request: NewEntry, until: number }} Wait */
/** @typedef {{ arrival: number, name: string, data: unknown }} Signal */

const ENTRIES_MAX = 100_000;
const BYTES_MAX = 64 * 1024 * 1024;
const PAGE_MAX = 1000;
const WAITS_MAX = 2000;
const OPEN_QUESTIONS_MAX = 32;
const QUESTIONS_MAX = 500;
const CALLS_MAX = 100_000;
const SIGNALS_MAX = 100;
const DAY = 86_400_000;

export class MemoryJournal {
  /** The entries since the last restart. @type {JournalEntry[]} */
  entries = [];
  /** The number of the last entry. */
  length = 0;
  /** The open waits, by the numbers of their entries. @type {Map<number, Wait>} */
  waits = new Map();
  /** The signals that no wait has taken, oldest first. @type {Signal[]} */
  mailbox = [];
  /** @type {string | undefined} */
  stopping;
  /** @type {(wait: Wait) => void} */
  onWait = () => {};
  /** The signals that a lost race would return, by the number of the `waiting` entry. @type {Map<number, Signal>} */
  #taken = new Map();
  /** @type {Set<() => void>} */
  #pollers = new Set();
  #lastWritten = 0;
  #lengthAtStop = 0;
  #bytes = 0;
  #counts = { signal: 0, ask: 0, call: 0 };

  /** @param {{ now: number, calls: string[] }} options `calls` has the names that the definition declares. */
  constructor({ now, calls }) {
    this.now = now;
    this.calls = calls;
  }

  /**
   * @param {SyncRequest} request
   * @param {AbortSignal} [signal]
   */
  async sync({ after, entries = [], drop = [], wait }, signal) {
    if (entries.length > 0 && this.#lastWritten <= after) this.#write(copy(entries), drop);
    if (wait && this.length <= after && this.stopping === undefined) await this.#change(signal);
    return this.read(after);
  }

  /**
   * @param {number} after
   * @param {number} [length] Leaves out the later entries.
   * @returns {JournalPage}
   */
  read(after, length = this.length) {
    const discarded = this.length - this.entries.length;
    const start = Math.max(0, after - discarded);
    const entries = copy(this.entries.slice(start, Math.min(start + PAGE_MAX, length - discarded)));
    return { entries, length, stopping: this.stopping };
  }

  /**
   * @param {string} name
   * @param {unknown} data
   */
  signal(name, data) {
    if (this.mailbox.length >= SIGNALS_MAX)
      throw finalError(
        'LIMIT_EXCEEDED',
        `${SIGNALS_MAX} signals wait in the run: let the function take some`,
      );
    this.mailbox.push({ arrival: this.#counts.signal++, name, data });
    this.#deliver();
  }

  /**
   * Ends a wait, unless it has ended.
   * @param {Wait} wait
   * @param {Pick<JournalEntry, 'state' | 'value' | 'error'>} ending
   */
  end({ number, request }, ending) {
    if (this.waits.delete(number)) this.#append({ ...request, value: undefined, ...ending });
  }

  /** The earliest time at which a wait ends by itself. */
  get nextTimer() {
    return Math.min(...Array.from(this.waits.values(), ({ until }) => until));
  }

  /**
   * Moves the clock forward, and ends the waits that are due on the way.
   * @param {number} time
   */
  skipTo(time) {
    const due = [...this.waits.values()].filter(({ until }) => until <= time);
    for (const wait of due.sort((one, other) => one.until - other.until)) {
      this.now = Math.max(this.now, wait.until);
      const { kind } = wait.request;
      const value = kind === 'ask' ? { approved: false, timedOut: true } : undefined;
      this.end(wait, { state: kind === 'signal' ? 'timedOut' : 'completed', value });
    }
    this.now = Math.max(this.now, time);
  }

  /** @param {string} reason */
  stop(reason) {
    [this.stopping, this.#lengthAtStop] = [reason, this.length];
    for (const wait of this.waits.values()) this.end(wait, this.#cancellation());
    this.#wakePollers();
  }

  /** Continues the journal in a new run. */
  retry() {
    for (const entry of this.entries) entry.earlier = true;
    this.waits.clear();
    this.stopping = undefined;
  }

  /**
   * @param {NewEntry[]} entries
   * @param {number[]} drop
   */
  #write(entries, drop) {
    const bytes = bytesOf(JSON.stringify(entries));
    const restarts = entries.some(isRestart);
    if (entries.length > WRITTEN_MAX || bytes > WRITE_BYTES_MAX || (restarts && entries.length > 1))
      throw finalError('VALIDATION_FAILED', `the write of ${entries[0].key} is too large`);
    if (restarts) {
      for (const index of [this.waits, this.#taken]) index.clear();
      [this.entries, this.#bytes] = [[], 0];
    }
    if (this.entries.length + entries.length > ENTRIES_MAX || this.#bytes + bytes > BYTES_MAX)
      throw finalError(
        'JOURNAL_FULL',
        `the journal has no room for ${entries[0].key}: call \`restart\` earlier`,
      );
    for (const number of drop) this.#drop(number);
    const begun = entries.flatMap((entry) => this.#store(entry) ?? []);
    this.#lastWritten = this.length;
    this.#deliver();
    this.skipTo(this.now);
    for (const wait of begun) if (this.waits.has(wait.number)) this.onWait(wait);
  }

  /** @param {number} number */
  #drop(number) {
    this.waits.delete(number);
    const signal = this.#taken.get(number);
    if (!signal) return;
    this.#taken.delete(number);
    this.mailbox.push(signal);
    this.mailbox.sort((one, other) => one.arrival - other.arrival);
  }

  /** @param {NewEntry} request */
  #store(request) {
    const error = this.#obstacleTo(request);
    if (error) return void this.#append({ ...request, state: 'failed', value: undefined, error });
    if (request.state !== 'waiting') return void this.#append(request);
    if (this.stopping !== undefined && request.begunAfter <= this.#lengthAtStop)
      return void this.#append({ ...request, value: undefined, ...this.#cancellation() });
    const { kind, question, duration = Number.POSITIVE_INFINITY } = request;
    if (kind === 'ask' || kind === 'call') this.#counts[kind]++;
    const until =
      this.now + (question ? Math.min(millisOf(question.timeout ?? DAY, ''), 30 * DAY) : duration);
    this.#append({ ...request, until: Number.isFinite(until) ? new Date(until).toISOString() : undefined });
    const wait = { number: this.length, request, until };
    this.waits.set(wait.number, wait);
    return wait;
  }

  /**
   * @param {NewEntry} request
   * @returns {Failure | undefined}
   */
  #obstacleTo({ key, kind, state, name = '', value = null }) {
    if (exceeds(JSON.stringify(value), VALUE_BYTES_MAX))
      return {
        code: 'RESULT_TOO_LARGE',
        message: `the value of ${key} has more than ${VALUE_BYTES_MAX} bytes`,
      };
    if (state !== 'waiting') return undefined;
    if (kind === 'call' && !this.calls.includes(name))
      return { code: 'CALL_UNKNOWN', message: `${key} calls ${name}: add it to \`calls\`` };
    const openQuestions = () =>
      [...this.waits.values()].filter(({ request }) => request.kind === 'ask').length;
    const limit =
      (this.waits.size >= WAITS_MAX && `${WAITS_MAX} open waits`) ||
      (kind === 'ask' && openQuestions() >= OPEN_QUESTIONS_MAX && `${OPEN_QUESTIONS_MAX} open questions`) ||
      (kind === 'ask' && this.#counts.ask >= QUESTIONS_MAX && `${QUESTIONS_MAX} questions`) ||
      (kind === 'call' && this.#counts.call >= CALLS_MAX && `${CALLS_MAX} calls`);
    return limit ? { code: 'LIMIT_EXCEEDED', message: `${key} is beyond the limit of ${limit}` } : undefined;
  }

  #deliver() {
    this.mailbox = this.mailbox.filter((signal) => {
      const wait = [...this.waits.values()].find(
        ({ request }) => request.kind === 'signal' && request.name === signal.name,
      );
      if (!wait) return true;
      this.#taken.set(wait.number, signal);
      this.end(wait, { state: 'completed', value: signal.data });
      return false;
    });
  }

  /** @param {NewEntry & { until?: string }} fields */
  #append({ name, duration, question, ...fields }) {
    const json = JSON.stringify({ number: ++this.length, ...fields, at: new Date(this.now) });
    this.#bytes += bytesOf(json);
    this.entries.push(JSON.parse(json));
    this.#wakePollers();
  }

  #cancellation() {
    return /** @type {const} */ ({
      state: 'cancelled',
      error: { code: 'CANCELLED', message: this.stopping ?? '' },
    });
  }

  /** @param {AbortSignal} [signal] */
  async #change(signal) {
    const { promise, resolve } = /** @type {PromiseWithResolvers<void>} */ (Promise.withResolvers());
    this.#pollers.add(resolve);
    const forget = onAbort(signal, resolve);
    await promise;
    forget();
    signal?.throwIfAborted();
  }

  #wakePollers() {
    for (const wake of this.#pollers) wake();
    this.#pollers.clear();
  }
}

/**
 * @template T
 * @param {T} value
 * @returns {T}
 */
function copy(value) {
  return JSON.parse(JSON.stringify(value));
}
