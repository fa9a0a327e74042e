// One branch of a function: it gives its calls their keys, and replays or records them.

import { sleep } from '../time.js';
import { nextTurn } from '../worker/turns.js';
import { hasDigest } from './digest.js';
import { KEY_BYTES_MAX } from './entries.js';
import { prefixOf, segmentOf } from './keys.js';
import { copied, exceeds, finalError, misuse, StepError } from './values.js';

/** @import { EntryKind, JournalEntry, NewEntry } from './entries.js' */
/** @import { Execution } from './execution.js' */

const WAITS = new Set(['sleep', 'signal', 'call', 'ask']);
/** A check reads this in place of each digest of a run with masked values. */
const HIDDEN_DIGEST = '***';
/** New work that is in doubt looks again at this interval, and gives code outside calls 5 s to reach the recorded call. */
export const DOUBTS = { interval: 50, looksMax: 100 };

/**
 * @typedef {object} Call
 * @property {string} name
 * @property {EntryKind | 'fork'} kind A fork of `all` or `map` has no entry.
 * @property {string} [key] The explicit key.
 * @property {string} [digest]
 * @property {unknown} [content] The value from which the digest was made.
 * @property {boolean} [hasEffects]
 * @property {boolean} [ignoresStop] The call also happens in a function that has yet to throw its cancellation.
 */

/** @typedef {{ type: 'returned', value: unknown } | { type: 'threw', error: unknown }} Result */
/** @typedef {(content: Omit<NewEntry, 'key' | 'kind' | 'begunAfter'>) => Promise<JournalEntry>} Writer */

export class Branch {
  /** The calls of a stopped branch never settle. */
  isStopped = false;
  /** Whether the branch has thrown a cancellation, and may clean up. */
  hasThrown = false;
  /** The highest number of an entry whose result the branch or one of its own has got. */
  lastResult = 0;
  /** Set when a race is about to stop this branch. */
  isLosing = false;
  /** How many of its steps with effects have begun, and have no recorded result yet. */
  effectCount = 0;
  /** The same for its other steps. */
  stepCount = 0;
  /** @type {Branch | undefined} */
  #parent;
  /** @type {Set<Branch>} */
  #children = new Set();
  /** @type {Map<string, number>} */
  #counts = new Map();
  /** How many calls without an explicit key the branch has made. */
  #countedCount = 0;
  /** The explicit keys that were used. @type {Set<string>} */
  #used = new Set();
  /** Whether each open call has an explicit key, by its key. @type {Map<string, boolean>} */
  #open = new Map();
  /** How many open calls await a step, a write or a turn. */
  #workCount = 0;
  /** How many of those wait for the end of a doubt. */
  #heldCount = 0;
  /** @type {Set<JournalEntry>} */
  #waits = new Set();
  #hasEnded = false;
  #onAllClosed = () => {};
  /** @type {AbortController | undefined} */
  #controller;

  /**
   * @param {Execution} execution
   * @param {{ parent: Branch, fork: string, position: number }} [origin]
   */
  constructor(execution, origin) {
    this.execution = execution;
    this.prefix = origin ? prefixOf(origin.fork, origin.position) : '';
    this.#parent = origin?.parent;
    this.isStopped = this.#parent?.isStopped ?? false;
    if (this.#parent) this.#parent.#children.add(this);
  }

  /** Aborts when the branch is stopped. */
  get abortSignal() {
    this.#controller ??= new AbortController();
    if (this.isStopped) this.#abort();
    return this.#controller.signal;
  }

  /**
   * Runs the code of the branch.
   * @param {(branch: Branch) => unknown} code
   * @returns {Promise<Result>}
   */
  async run(code) {
    if (this.isStopped) return never();
    this.execution.unreached.live.add(this.prefix);
    this.#update();
    /** @type {Result} */
    let result;
    try {
      result = { type: 'returned', value: await code(this) };
    } catch (error) {
      result = { type: 'threw', error };
      if (this.#open.size > 0 || this.#used.size > 0) await this.#finishCalls();
      this.execution.unreached.excuseOverlaps(this.prefix);
    }
    const [open] = this.#open.keys();
    if (open)
      this.refuse(`the code returned before ${open} had ended: await each call, or use \`flow.race\``);
    if (this.isStopped) return never();
    this.#hasEnded = true;
    this.execution.unreached.live.delete(this.prefix);
    this.#update();
    if (this.#parent) this.#parent.#children.delete(this);
    return result;
  }

  /** @param {unknown} [reason] */
  stop(reason) {
    if (this.isStopped) return;
    this.isStopped = true;
    for (const child of this.#children) child.stop(reason);
    for (const entry of this.#waits) this.execution.waits.delete(entry);
    if (this.#parent) this.#parent.#children.delete(this);
    this.#update();
    this.#abort(reason);
  }

  /**
   * Ends the task because of a mistake that depends on timing. If the function could catch it, replays would differ.
   * @param {string} message
   */
  refuse(message) {
    if (!this.isStopped) this.execution.abort(misuse(message));
    // The execution may have been over already.
    this.stop();
  }

  /**
   * Gives a call its key, and keeps it open while `act` runs.
   * @template T
   * @param {Call} call
   * @param {(key: string, entry: JournalEntry | undefined) => Promise<T>} act
   * @returns {Promise<T>}
   */
  async open(call, act) {
    const key = this.#keyOf(call);
    const entry = this.execution.journal.last(key);
    const { kind, digest } = call;
    const isKeyed = call.key !== undefined;
    const { host, isScouting } = this.execution;
    const position = isKeyed ? undefined : this.#countedCount++;
    if (!this.isStopped && !isScouting) host.observe?.({ prefix: this.prefix, key, kind, digest, position });
    this.#check(key, call, entry);
    if (this.isStopped || this.execution.suspension) return never();
    if (entry) this.execution.unreached.reach(entry);
    this.#open.set(key, isKeyed);
    this.#update();
    try {
      if (isKeyed && host.pace) await this.work(host.pace());
      return await act(key, entry);
    } catch (error) {
      if (isKeyed && !(error instanceof StepError)) this.execution.unreached.excuseOverlaps(this.prefix);
      throw error;
    } finally {
      if (this.isStopped) await never();
      this.#open.delete(key);
      this.#update();
      if (this.#open.size === 0) this.#onAllClosed();
    }
  }

  /**
   * Returns the entry that ends a call, or throws its failure. `begin` does the work if nothing is recorded.
   * @param {Call & { kind: EntryKind }} call
   * @param {(write: Writer, key: string) => Promise<JournalEntry>} begin
   */
  record(call, begin) {
    return this.open(call, async (key, recorded) => {
      let entry = recorded ?? (await this.#begin(key, call, begin));
      if (entry.state === 'started') {
        const message = `${key} has effects and was interrupted: check whether they took place`;
        const error = { code: 'OUTCOME_UNKNOWN', message, retryable: false };
        entry = await this.#writer(key, call, entry.begunAfter)({ state: 'failed', error });
      }
      if (entry.state === 'waiting') entry = await this.#wait(entry);
      if (call.kind === 'call' && entry.error?.code === 'CALL_UNKNOWN') {
        this.diverge(key, 'is not in the `calls` with which the run began');
        return never();
      }
      return this.accept(entry);
    });
  }

  /**
   * Takes note of a result, and throws it if it is a failure.
   * @param {JournalEntry} entry
   */
  accept(entry) {
    const { number, key, state, error } = entry;
    this.lastResult = Math.max(this.lastResult, number);
    this.hasThrown ||= state === 'cancelled';
    this.execution.unreached.read(entry);
    if (entry.earlier && (state === 'failed' || state === 'cancelled')) this.execution.keptFailures.push(key);
    if (state === 'cancelled')
      throw new StepError(key, { message: 'cancelled', ...error, code: 'CANCELLED' });
    if (state === 'completed' || state === 'timedOut') return { ...entry, value: copied(entry.value) };
    throw new StepError(key, error ?? { code: 'INTERNAL', message: `${key} has the state ${state}` });
  }

  /**
   * @param {NewEntry} entry
   * @param {() => number[]} [drop]
   * @returns {Promise<JournalEntry>}
   */
  write(entry, drop) {
    const { isDry, journal } = this.execution;
    return isDry ? never() : this.send(journal.write({ entry, branch: this, drop }));
  }

  /**
   * Awaits a call of the host. Its failure ends the execution.
   * @template T
   * @param {Promise<T>} answer
   */
  send(answer) {
    return this.work(
      answer.catch((error) => {
        this.execution.abort(error);
        return never();
      }),
    );
  }

  /**
   * Keeps the branch busy until the promise settles.
   * @template T
   * @param {Promise<T>} promise
   */
  async work(promise) {
    this.#workCount++;
    this.#update();
    try {
      return await promise;
    } finally {
      if (this.isStopped) await never();
      this.#workCount--;
      this.#update();
    }
  }

  /** Begins no work in a branch that has diverged or lost a race by the end of this turn. */
  async beforeWork() {
    await this.work(nextTurn());
    for (let /** @type {Branch | undefined} */ branch = this; branch; branch = branch.#parent)
      if (branch.isLosing) await never();
  }

  /** Resolves when no new work is in doubt. Diverges if the branches have gone as far as they can before that. */
  async outlastDoubts() {
    const { execution } = this;
    const { busy, journal, unreached } = execution;
    let [strayCount, quietCount] = [0, 0];
    for (let doubt = unreached.doubt(); doubt && !execution.isScouting; doubt = unreached.doubt()) {
      // A branch without an open call awaits something unrecorded, such as a lock of this branch.
      const isPatient = doubt.overlap === 'branch' && !unreached.trustsBranches;
      const strays = isPatient && busy.values().some((branch) => branch.#open.size === 0);
      const works = busy.values().some((branch) => branch.#workCount > branch.#heldCount);
      strayCount = strays ? strayCount + 1 : 0;
      quietCount = strays || works || journal.isWriting ? 0 : quietCount + 1;
      unreached.trustsBranches ||= strayCount > DOUBTS.looksMax;
      if (quietCount > 0 && execution.scout()) return;
      if (quietCount > (execution.hasExplicitKeys ? DOUBTS.looksMax : 0)) return execution.diverge(doubt);
      this.#heldCount++;
      await this.work(sleep(DOUBTS.interval, this.abortSignal));
      this.#heldCount--;
    }
  }

  /** @param {Call} call */
  #keyOf({ name, key }) {
    if (typeof name !== 'string' || name === '')
      throw misuse(`the first argument is a ${typeof name}, but must be the name of the step`);
    if (key !== undefined && typeof key !== 'string')
      throw misuse(`the key of ${name} is a ${typeof key}, but must be text`);
    const count = this.#counts.get(name) ?? 0;
    const path = this.prefix + segmentOf(name, key ?? count);
    if (exceeds(path, KEY_BYTES_MAX))
      throw misuse(`the key ${path} has more than ${KEY_BYTES_MAX} bytes: shorten its names`);
    if (key === undefined) this.#counts.set(name, count + 1);
    return path;
  }

  /**
   * Ends the execution if a call must not happen.
   * @param {string} key
   * @param {Call} call
   * @param {JournalEntry | undefined} entry
   */
  #check(key, call, entry) {
    if (this.isStopped) return;
    if (this.#hasEnded) return this.refuse(`${key} uses the flow of a branch that has ended`);
    const [other] = this.#open;
    if (other && !(other[1] && call.key !== undefined)) {
      const remedy =
        'await one call after the other, use the flow of a branch of `flow.all`, or give both a `key`';
      return this.refuse(`${key} began while ${other[0]} was open: ${remedy}`);
    }
    if (this.#used.has(key)) return this.refuse(`${key} was used before: give each call a key of its own`);
    if (call.key !== undefined) this.#used.add(key);
    this.execution.hasExplicitKeys ||= call.key !== undefined;
    if (!entry) return;
    if (entry.kind !== call.kind)
      this.diverge(key, `was recorded as a ${entry.kind}, but is now a ${call.kind}`);
    else if (!fits(call, entry.digest)) this.diverge(key, 'was recorded with other arguments');
  }

  /**
   * @param {string} key
   * @param {string} reason
   */
  diverge(key, reason) {
    this.execution.diverge({ key, reason, remedy: 'deploy code that fits' });
  }

  /**
   * @param {string} key
   * @param {Call & { kind: EntryKind }} call
   * @param {(write: Writer, key: string) => Promise<JournalEntry>} begin
   */
  async #begin(key, call, begin) {
    const { execution } = this;
    const { host, journal, unreached } = execution;
    const isCancelled = journal.stopping !== undefined && !this.hasThrown;
    // Guarded work is what older code could not ignore after a rollback.
    const isGuarded = (call.hasEffects || WAITS.has(call.kind)) && !isCancelled;
    const doubt = isGuarded ? unreached.begin(key, call) : undefined;
    if (doubt && !doubt.overlap) return execution.diverge(doubt);
    const lost = call.kind === 'restart' && unreached.lostSignal({ isFinal: true });
    if (lost) return execution.diverge(lost);
    const mayDoubt = isGuarded && unreached.claims.size > 0;
    if (mayDoubt || (call.kind === 'step' && !host.isDry)) await this.beforeWork();
    if (mayDoubt && unreached.doubt()) {
      await this.outlastDoubts();
      await this.beforeWork();
    }
    if (execution.isDry || execution.suspension) return never();
    const write = this.#writer(key, call, unreached.begunAfter(key));
    if (journal.stopping === undefined || this.hasThrown || call.ignoresStop) return begin(write, key);
    return write({ state: 'cancelled', error: { code: 'CANCELLED', message: journal.stopping } });
  }

  /**
   * @param {string} key
   * @param {Call & { kind: EntryKind }} call
   * @param {number} begunAfter
   * @returns {Writer}
   */
  #writer(key, { kind, digest }, begunAfter) {
    return (content) => this.write({ key, kind, digest, begunAfter, ...content });
  }

  /** @param {JournalEntry} waiting */
  async #wait(waiting) {
    const { journal, waits } = this.execution;
    if (this.isStopped) return never();
    for (const set of [this.#waits, waits]) set.add(waiting);
    this.#update();
    const entry = await journal.endOf(waiting.key);
    for (const set of [this.#waits, waits]) set.delete(waiting);
    return entry;
  }

  /** As after a fork, an error leaves the branch only when the overlapping calls, and those that follow them, have ended. */
  async #finishCalls() {
    do {
      if (this.#open.size > 0)
        await new Promise((resolve) => {
          this.#onAllClosed = () => resolve(undefined);
        });
      await this.work(nextTurn());
    } while (this.#open.size > 0);
  }

  #update() {
    const { execution } = this;
    const isLive = !this.isStopped && !this.#hasEnded;
    if (isLive && (this.#open.size === 0 || this.#workCount > 0)) execution.busy.add(this);
    else execution.busy.delete(this);
    execution.scheduleReview();
  }

  /** @param {unknown} [reason] */
  #abort(reason) {
    this.#controller?.abort(
      reason ?? finalError('CANCELLED', 'the result of this branch is no longer needed'),
    );
  }
}

/**
 * @param {Call} call
 * @param {string} [recorded]
 */
function fits({ digest = '', content }, recorded = '') {
  return (
    [digest, HIDDEN_DIGEST].includes(recorded) || (content !== undefined && hasDigest(content, recorded))
  );
}

/**
 * A shared promise would keep all its callers from the garbage collector.
 * @returns {Promise<never>}
 */
export function never() {
  return new Promise(() => {});
}
