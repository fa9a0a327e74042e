// The engine of durable functions. docs/reference/journal.md has the rules that it follows.
//
// An execution runs a function from its first line. The function is a tree of branches (branch.js), whose calls
// return recorded results or write new entries (journal.js). All contact with the cluster goes through a `Host`.
//
// A branch is busy, or it is blocked because all its open calls are waits or forks. An execution is in one state:
//
//   working   A branch is busy. If another one waits, a poll watches the journal for the end of that wait.
//   resting   No branch is busy. With a long journal, one poll waits for news, because a replay would cost more.
//   scouting  `scout` has lifted the limits of the maps. The branches replay, and the function is executed again.
//   leaving   `suspend` has been called. No call begins, and it is over when the steps with effects are recorded.
//   over      It has an outcome. The function has returned, thrown or restarted, or the engine has stopped it.
//
// Invariants:
//
//   1. The function gets only values that the host has answered, so a replay sees the same.
//   2. The calls of a stopped branch never settle. Parking, a divergence, a lost attempt and a lost race are
//      therefore no errors that the function could catch. The garbage collector frees its frames.
//   3. A branch that awaits a step or a write is busy, so an execution parks only when all is recorded.
//   4. The state is reviewed in a turn of the event loop of its own, after all promise reactions have run.
//   5. No call takes time that grows with the journal.
//   6. A branch that begins before its turn in a `map` may see other variables. So a scouting execution writes nothing
//      and has no result. Only the claims that it has reached count for the next one.
//
// The engine assumes that a function makes the same calls when it gets the same results. The digests of arguments
// show most violations, and the test kit shows others.
//
// Example: `await flow.step('mail', send); await flow.signal('stop')`. The first execution writes `mail#0` as
// completed and `stop#0` as waiting. Its only branch is then blocked, so it parks. After the signal, a second
// execution reads three entries, and returns from both calls without a write.

import { findTaskError, noVerdictOf, TaskError } from '../errors.js';
import { onAbort, sleep, TimeLimit } from '../time.js';
import { defer } from '../worker/turns.js';
import { Branch, DOUBTS, never } from './branch.js';
import { Flow } from './flow.js';
import { Journal } from './journal.js';
import { Meter } from './meter.js';
import { Unreached } from './unreached.js';
import { copied, StepError } from './values.js';

/** @import { AssignedTask, TaskContext } from '../worker/attempt.js' */
/** @import { Result } from './branch.js' */
/** @import { JournalEntry, JournalPage, SyncRequest } from './entries.js' */
/** @import { FunctionBody } from './flow.js' */
/** @import { Spending } from './meter.js' */
/** @import { Doubt } from './unreached.js' */

/**
 * The seam between the engine and a cluster, the test kit or a dry run. A call rejects only if it must not be repeated.
 * @typedef {object} Host
 * @property {AssignedTask} task
 * @property {TaskContext} context Its signal interrupts the execution.
 * @property {boolean} hasEntries
 * @property {string[]} [secrets] The values that the node has filled into the payload.
 * @property {(request: SyncRequest, signal: AbortSignal) => Promise<JournalPage>} sync
 * @property {(costUsd: number, signal: AbortSignal) => Promise<Spending>} spend Reports the total of this attempt.
 * @property {(delay: number, signal: AbortSignal) => Promise<void>} pause Between the attempts of a step.
 * @property {() => number} now The time of the cluster.
 * @property {AbortSignal} draining Once it aborts, a function that only waits parks at once.
 * @property {() => boolean} [isLeaving] Whether steps with effects should be left to another worker.
 * @property {boolean} [isDry] A call without a recorded result blocks. Nothing is executed or written.
 * @property {(call: ObservedCall) => void} [observe]
 * @property {() => Promise<void>} [pace] Resolves when a call with an explicit key may go on.
 */

/**
 * `position` counts the calls of the branch. A call with an explicit key has none.
 * @typedef {{ prefix: string, key: string, kind: string, digest?: string, position?: number }} ObservedCall
 */

/**
 * `aborted` is a failure that the function has not seen: a misused `Flow`, a refused write, or an interruption.
 * @typedef {{ type: 'returned', value: unknown }
 *   | { type: 'threw' | 'aborted', error: unknown }
 *   | { type: 'parked', seen: number }
 *   | { type: 'diverged', key: string, message: string }} Outcome
 */

/** @typedef {Outcome | { type: 'restarted' } | { type: 'scouted' }} Ending */

/** The answers to writes also bring news, so a poll begins only after this long without any. */
const WATCH_DELAY = 20;
const WATCH_WAIT = 20_000;
const LINGER_ENTRIES_MIN = 100;
const LINGER_MAX = 5000;

/**
 * Executes a function for one attempt, and again after each `restart`.
 * @param {Host} host
 * @param {FunctionBody} body
 * @returns {Promise<Outcome>}
 */
export async function execute(host, body) {
  const life = new TimeLimit(Number.POSITIVE_INFINITY, host.context.signal);
  const journal = new Journal(host, life.signal);
  const meter = new Meter(host, life.signal);
  try {
    if (host.hasEntries) await journal.load();
    for (let unreached = new Unreached(journal); ;) {
      const ending = await new Execution(host, journal, meter, unreached).run(body);
      if (ending.type === 'scouted') unreached.beginAgain();
      else if (ending.type === 'restarted') unreached = new Unreached(journal);
      else return ending;
    }
  } catch (error) {
    return { type: 'aborted', error };
  } finally {
    life.abort();
  }
}

export class Execution {
  /** @type {Set<Branch>} */
  busy = new Set();
  /** The `waiting` entries that branches await. @type {Set<JournalEntry>} */
  waits = new Set();
  /** The functions of steps that have not ended. @type {Set<Promise<unknown>>} */
  steps = new Set();
  /** Whether calls may overlap. */
  hasExplicitKeys = false;
  /** The keys of the failures of an earlier run that the function has read. @type {string[]} */
  keptFailures = [];
  /** For each open fork, a function that begins its branches up to the last with claims, if any. @type {Set<() => boolean>} */
  limits = new Set();
  /** Whether branches have begun before their turn. */
  isScouting = false;
  /** How the execution ends as soon as no step with effects runs. @type {Outcome | undefined} */
  suspension;
  #root = new Branch(this);
  #life = new AbortController();
  /** @type {PromiseWithResolvers<Ending>} */
  #ending = Promise.withResolvers();
  #isOver = false;
  /** Whether the suspension can wait for all running steps. */
  #isHandover = true;
  #isReviewDue = false;
  #isWatching = false;
  #isLingering = false;
  /** The last number of the journal when the execution last lingered. */
  #lingeredAt = -1;

  /**
   * @param {Host} host
   * @param {Journal} journal
   * @param {Meter} meter
   * @param {Unreached} unreached
   */
  constructor(host, journal, meter, unreached) {
    this.host = host;
    this.journal = journal;
    this.meter = meter;
    this.unreached = unreached;
  }

  /** Whether each call without a recorded result blocks. */
  get isDry() {
    return this.host.isDry || this.isScouting;
  }

  /** @param {FunctionBody} body */
  async run(body) {
    const { context, task } = this.host;
    const forget = onAbort(context.signal, () => this.abort(context.signal.reason));
    const input = copied(this.journal.restart ? (this.journal.restart.value ?? null) : task.payload);
    this.#root.run((branch) => body(input, new Flow(branch))).then((result) => this.#endWith(result));
    const ending = await this.#ending.promise;
    forget();
    // Like any handler that was asked to stop, the function keeps its attempt until its work has ended.
    if (context.signal.aborted) await Promise.allSettled(this.steps);
    return ending;
  }

  /**
   * Only the first ending counts.
   * @param {Ending} ending
   */
  end(ending) {
    if (this.#isOver) return;
    this.#isOver = true;
    if (ending.type !== 'returned' && ending.type !== 'threw')
      this.#root.stop(this.host.context.signal.reason);
    if (this.#isWatching || this.#isLingering) this.#life.abort();
    this.#ending.resolve(ending);
  }

  /** @param {unknown} error */
  abort(error) {
    this.end({ type: 'aborted', error });
  }

  /**
   * Ends the attempt of a function that continues later. An interrupted step with effects would then fail it.
   * @param {Outcome} outcome
   */
  suspend(outcome) {
    this.suspension ??= outcome;
    this.#isHandover &&= outcome.type === 'parked';
    /** @param {Branch} branch */
    const isAwaited = (branch) => branch.effectCount > 0 || (this.#isHandover && branch.stepCount > 0);
    if (!this.busy.values().some(isAwaited)) this.end(this.suspension);
    return never();
  }

  /**
   * The ending before any step of a paused run, or before a step with effects on a worker that drains.
   * @param {boolean} hasEffects
   * @returns {Outcome | undefined}
   */
  handover(hasEffects) {
    const { seen, inherited, stopping, isPaused } = this.journal;
    const mustLeave = isPaused || (hasEffects && this.host.isLeaving?.());
    // A task that parks before the end of its journal returns to its queue at once.
    const mayLeave = mustLeave && stopping === undefined && seen > inherited;
    return mayLeave ? { type: 'parked', seen: inherited } : undefined;
  }

  /**
   * Pauses the run.
   * @param {Doubt} doubt
   */
  diverge(doubt) {
    const { key, reason, remedy } = this.unreached.earliest(doubt);
    return this.suspend({
      type: 'diverged',
      key,
      message: `${key} ${reason}: ${remedy}, and resume the run`,
    });
  }

  /** Must be called before an unreached claim pauses the run. Returns whether later branches may reach it. */
  scout() {
    const { unreached } = this;
    if (this.isScouting || unreached.hasScouted) return this.isScouting;
    const earlier = new Set(unreached.live);
    // A branch makes its first call as soon as it begins.
    this.isScouting = true;
    this.isScouting = [...this.limits].filter((lift) => lift()).length > 0;
    if (this.isScouting) this.#superviseScouting(earlier).catch((error) => this.abort(error));
    return this.isScouting;
  }

  /** Called after each change of `busy`. */
  scheduleReview() {
    if (this.#isReviewDue || (this.busy.size > 0 && this.waits.size === 0 && !this.suspension)) return;
    this.#isReviewDue = true;
    defer(() => {
      this.#isReviewDue = false;
      if (!this.#isOver && !this.isScouting) this.#review().catch((error) => this.abort(error));
    });
  }

  /** @param {Set<string>} earlier The prefixes of the branches that have begun in their turn. */
  async #superviseScouting(earlier) {
    const { busy, unreached } = this;
    for (let count = 0; count < DOUBTS.looksMax && !this.#isOver; count++) {
      await sleep(DOUBTS.interval, this.#life.signal);
      if (unreached.claims.size === 0 || !(busy.size > 0 || this.hasExplicitKeys)) break;
    }
    if (this.#isOver) return;
    // An early branch may wait for a lock of a held one.
    for (const prefix of busy.size > 0 ? unreached.live.difference(earlier) : []) unreached.forget(prefix);
    this.end({ type: 'scouted' });
  }

  /** @param {Result} result */
  #endWith(result) {
    if (this.suspension) return this.end(this.suspension);
    if (this.isScouting) return this.end({ type: 'scouted' });
    if (result.type === 'threw') return this.end({ type: 'threw', error: this.#explain(result.error) });
    const lost = this.unreached.lostSignal({ isFinal: true });
    if (lost) this.diverge(lost);
    else this.end(result);
  }

  /**
   * Says why a retry of the run has not repeated the failure that ends the function.
   * @param {unknown} thrown
   */
  #explain(thrown) {
    const error = this.keptFailures.length > 0 && findTaskError(thrown);
    if (!error || Object.values(noVerdictOf(error)).some(Boolean)) return thrown;
    const { code, retryable } = error;
    const isKept = error instanceof StepError && this.keptFailures.includes(error.key);
    const key = isKept ? error.key : /** @type {string} */ (this.keptFailures.at(-1));
    const reason = this.journal.hasLostResult(key)
      ? 'it has had its effects: let the function catch this error, and retry again'
      : 'the function has recorded further steps after that failure: use `orc runs rerun`, which begins with an empty journal';
    const message = `${error.message}. The retry has not repeated ${key}, because ${reason}`;
    if (isKept) return new StepError(error.key, { code, message });
    // The function has replaced the failure with an error of its own, unless this run has got further.
    const isReplaced = this.journal.lastEntries().every(({ earlier }) => earlier);
    return isReplaced ? new TaskError(code, message, { retryable, cause: thrown }) : thrown;
  }

  async #review() {
    if (this.suspension) return void this.suspend(this.suspension);
    if (this.busy.size > 0) return this.#watch();
    if (this.#isLingering) return;
    const time = this.#lingerTime();
    if (time > 0) return this.#linger(time);
    const lost = !this.host.isDry && this.unreached.lostSignal({ isFinal: false });
    if (!lost) this.end({ type: 'parked', seen: this.journal.seen });
    else if (!this.scout()) this.diverge(lost);
  }

  async #watch() {
    if (this.#isWatching || this.host.isDry) return;
    this.#isWatching = true;
    const isNeeded = () => !this.#isOver && this.busy.size > 0 && this.waits.size > 0;
    while (isNeeded()) {
      const { seen } = this.journal;
      await sleep(WATCH_DELAY, this.#life.signal);
      if (isNeeded() && this.journal.seen === seen) await this.journal.poll(WATCH_WAIT, this.#life.signal);
    }
    this.#isWatching = false;
  }

  #lingerTime() {
    const { size, seen } = this.journal;
    if (size < LINGER_ENTRIES_MIN || seen === this.#lingeredAt || this.host.draining.aborted) return 0;
    const time = Math.min(size, LINGER_MAX);
    const end = this.host.now() + time;
    for (const { kind, until = '' } of this.waits)
      if (kind !== 'sleep' || Date.parse(until) <= end) return time;
    return 0;
  }

  /** @param {number} time */
  async #linger(time) {
    this.#isLingering = true;
    this.#lingeredAt = this.journal.seen;
    const limit = new TimeLimit(Number.POSITIVE_INFINITY, this.#life.signal, this.host.draining);
    try {
      await this.journal.poll(time, limit.signal);
    } catch (error) {
      if (!limit.signal.aborted) throw error;
    } finally {
      limit.release();
    }
    this.#isLingering = false;
    this.scheduleReview();
  }
}
