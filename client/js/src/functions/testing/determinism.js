// Compares the executions of a function with dry replays of its journal.

import { describeFailure } from '../../worker/protocol.js';
import { sortedJson } from '../digest.js';
import { dryRun } from '../dry-run.js';
import { levelsOf } from '../keys.js';
import { finalError, throughJson } from '../values.js';

/** @import { Client } from '../../client/client.js' */
/** @import { AssignedTask } from '../../worker/attempt.js' */
/** @import { Host, ObservedCall, Outcome } from '../execution.js' */
/** @import { FunctionBody } from '../flow.js' */
/** @import { MemoryJournal } from './memory-journal.js' */

/** Up to this size, each write is followed by a replay. Beyond it, the journal must have grown by a tenth. */
const ALWAYS_MAX = 200;
const SHOWN_LENGTH_MAX = 200;

/** Observes one version of the code, from one restart to the next. Its checks throw `NOT_DETERMINISTIC`. */
export class Determinism {
  #subject;
  /** The first call that was seen at each place. @type {Map<string, ObservedCall>} */
  #calls = new Map();
  /** The first difference between two executions. @type {string | undefined} */
  #difference;
  /** The calls of the execution that is not dry. */
  #live = this.#trace();
  #replayedSize = 0;

  /** @param {{ body: FunctionBody, journal: MemoryJournal, task: () => AssignedTask, client?: Client }} subject */
  constructor(subject) {
    this.#subject = subject;
  }

  /** An execution that is not dry begins. */
  begin() {
    this.#live = this.#trace();
  }

  /** @param {ObservedCall} call */
  observe(call) {
    this.#live.observe(call);
  }

  async afterWrite() {
    const size = this.#subject.journal.entries.length;
    if (size > ALWAYS_MAX && size < this.#replayedSize * 1.1) return;
    this.#replayedSize = size;
    await this.#replay();
  }

  /** @param {Outcome} outcome Of the execution that is not dry. */
  async judge(outcome) {
    if (this.#difference) fail(this.#difference);
    if (outcome.type === 'aborted' && isNotDeterministic(outcome.error)) throw outcome.error;
    if (outcome.type === 'aborted' || outcome.type === 'diverged') return;
    // An entry that has arrived meanwhile would take the replay further.
    if (outcome.type !== 'parked' || outcome.seen === this.#subject.journal.length)
      await this.atRest(outcome);
  }

  /**
   * With no step in flight, a replay must get exactly as far.
   * @param {Outcome} [outcome] Absent before a restart.
   */
  async atRest(outcome) {
    const { keys, outcome: replayed } = await this.#replay();
    const live = this.#live.keys;
    const added = [...keys].find((key) => !live.has(key));
    if (added) fail(`a replay called ${added}, which the execution before it did not`);
    if (outcome?.type === 'parked' && replayed.type === 'parked') return;
    const winners = new Map(
      this.#subject.journal.entries
        .filter(({ kind }) => kind === 'race')
        .map(({ key, value }) => [key, value]),
    );
    const hasLost = (/** @type {string} */ key) =>
      levelsOf(key).some(({ prefix, segment, position }) => {
        const winner = winners.get(prefix + segment);
        return winner !== undefined && position !== undefined && position !== winner;
      });
    const missed = [...live].find((key) => !keys.has(key) && !hasLost(key));
    if (missed) fail(`a replay did not call ${missed}`);
    if (!outcome || textOf(outcome) === textOf(replayed)) return;
    const [first, second] = [outcome, replayed].map((each) => textOf(each).slice(0, SHOWN_LENGTH_MAX));
    fail(`after ${[...live].at(-1) ?? 'its start'}, the function ${first}, but a replay ${second}`);
  }

  async #replay() {
    const { body, journal, task, client } = this.#subject;
    const { keys, observe } = this.#trace();
    const { length } = journal;
    /** @type {Host['sync']} */
    const sync = async ({ after }) => {
      const page = journal.read(after);
      return { ...page, entries: page.entries.filter(({ number }) => number <= length), length };
    };
    const outcome = await dryRun(body, { task: task(), sync, observe }, { client });
    if (this.#difference) fail(this.#difference);
    return { keys, outcome };
  }

  /** Follows one execution. Calls with explicit keys may come in any order. */
  #trace() {
    /** @type {Set<string>} */
    const keys = new Set();
    /** @type {Map<string, number>} */
    const counts = new Map();
    const observe = (/** @type {ObservedCall} */ call) => {
      const { prefix, key, isKeyed } = call;
      keys.add(key);
      if (!isKeyed) {
        const count = counts.get(prefix) ?? 0;
        counts.set(prefix, count + 1);
        this.#compare(`${prefix}${count}`, call);
      }
      this.#compare(key, call);
    };
    return { keys, observe };
  }

  /**
   * @param {string} place A key, or a branch with the position of the call in it.
   * @param {ObservedCall} call
   */
  #compare(place, call) {
    const first = this.#calls.get(place);
    if (!first) this.#calls.set(place, call);
    else if (first.key !== call.key)
      this.#difference ??= `a replay called ${call.key} in place of ${first.key}`;
    else if (first.kind !== call.kind) this.#difference ??= `${call.key} is of another kind in a replay`;
    else if (first.digest !== call.digest) this.#difference ??= `${call.key} got other arguments in a replay`;
  }
}

/** @param {any} error */
export function isNotDeterministic(error) {
  return error?.code === 'NOT_DETERMINISTIC';
}

/** @param {Outcome} outcome */
function textOf(outcome) {
  if (outcome.type === 'returned') return `returned ${sortedJson(throughJson(outcome.value, 'the result'))}`;
  if (outcome.type === 'parked') return 'waited';
  if (outcome.type === 'diverged') return `diverged at ${outcome.key}`;
  const { code, message } = describeFailure(outcome.error).error;
  return `threw ${code}: ${message}`;
}

/**
 * @param {string} difference
 * @returns {never}
 */
function fail(difference) {
  const remedy = 'read clocks, random numbers and outside data only in steps';
  throw finalError('NOT_DETERMINISTIC', `${difference}: ${remedy}`);
}
