// Compares the executions of a function with dry replays of its journal.

import { describeFailure } from '../../worker/protocol.js';
import { nextTurn } from '../../worker/turns.js';
import { sortedJson } from '../digest.js';
import { dryRun } from '../dry-run.js';
import { levelsOf } from '../keys.js';
import { finalError, throughJson } from '../values.js';

/** @import { Client } from '../../client/client.js' */
/** @import { AssignedTask } from '../../worker/attempt.js' */
/** @import { Host, ObservedCall, Outcome } from '../execution.js' */
/** @import { FunctionBody } from '../flow.js' */
/** @import { MemoryJournal } from './memory-journal.js' */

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
  /** The entries up to this number come from other code, which this version may leave out. */
  #inherited;
  /** The number of the last entry that a replay has had. */
  #replayed;

  /** @param {{ body: FunctionBody, journal: MemoryJournal, task: () => AssignedTask, client?: Client, quick?: boolean }} subject */
  constructor(subject) {
    this.#subject = subject;
    this.#inherited = this.#replayed = subject.journal.length;
  }

  /** An execution that is not dry begins. */
  begin() {
    this.#live = this.#trace();
  }

  /** @param {ObservedCall} call */
  observe(call) {
    this.#live.observe(call);
  }

  /** Replays the function as if it had been interrupted after each new entry. */
  async afterEntries() {
    const { journal, quick } = this.#subject;
    const discarded = journal.length - journal.entries.length;
    while (this.#replayed < journal.length) {
      if (quick && journal.entries.length < 2 * (this.#replayed - discarded)) return;
      this.#replayed = quick ? journal.length : this.#replayed + 1;
      const { keys, outcome } = await this.#replay(this.#replayed);
      if (outcome.type !== 'returned' && outcome.type !== 'threw') continue;
      // An error may end a replay before an overlapping call has begun.
      const entries = journal.entries
        .slice(0, this.#replayed - discarded)
        .filter(({ key }) => !key.includes(']'));
      const inherited = new Set(
        entries.filter(({ number }) => number <= this.#inherited).map(({ key }) => key),
      );
      this.#requireCalls(
        keys,
        entries.map(({ key }) => key).filter((key) => !inherited.has(key)),
      );
    }
  }

  /** @param {Outcome} outcome Of the execution that is not dry. */
  async judge(outcome) {
    if (this.#difference) fail(this.#difference);
    if (outcome.type === 'aborted' && isNotDeterministic(outcome.error)) throw outcome.error;
    if (outcome.type === 'aborted' || outcome.type === 'diverged') return;
    await this.afterEntries();
    // An entry that has arrived meanwhile would take the replay further.
    if (outcome.type !== 'parked' || outcome.seen === this.#subject.journal.length)
      await this.atRest(outcome);
    if (outcome.type !== 'parked') await this.#reverse(outcome);
  }

  /**
   * Lets the last of overlapping calls end first. Any other replay ends them in the order in which they begin.
   * @param {Outcome} outcome
   */
  async #reverse(outcome) {
    const { body, journal, task, client } = this.#subject;
    const keyed = journal.entries.filter(({ key }) => key.includes(']'));
    // A failure may keep overlapping calls from beginning, so their order could matter in correct code.
    if (keyed.length === 0 || keyed.some(({ error }) => error)) return;
    /** @type {Host['sync']} */
    const sync = async ({ after }) => journal.read(after, journal.length);
    const replayed = await dryRun(body, { task: task(), sync, pace: lastFirst() }, { client });
    if (textOf(outcome) === textOf(replayed)) return;
    const [first, second] = [outcome, replayed].map((each) => textOf(each).slice(0, SHOWN_LENGTH_MAX));
    const difference = `the function ${first}, but a replay whose overlapping calls ended in another order ${second}`;
    fail(difference, 'to take the first result, use `flow.race`');
  }

  /**
   * With no step in flight, a replay must get exactly as far.
   * @param {Outcome} [outcome] Absent before a restart.
   */
  async atRest(outcome) {
    const { keys, outcome: replayed } = await this.#replay(this.#subject.journal.length);
    const live = this.#live.keys;
    const added = [...keys].find((key) => !live.has(key));
    if (added) fail(`a replay called ${added}, which the execution before it did not`);
    if (outcome?.type === 'parked' && replayed.type === 'parked') return;
    this.#requireCalls(keys, [...live]);
    if (!outcome || textOf(outcome) === textOf(replayed)) return;
    const [first, second] = [outcome, replayed].map((each) => textOf(each).slice(0, SHOWN_LENGTH_MAX));
    fail(`after ${[...live].at(-1) ?? 'its start'}, the function ${first}, but a replay ${second}`);
  }

  /**
   * @param {Set<string>} called By a replay.
   * @param {string[]} expected
   */
  #requireCalls(called, expected) {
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
    const missed = expected.find((key) => !called.has(key) && !hasLost(key));
    if (missed) fail(`a replay did not call ${missed}`);
  }

  /** @param {number} length */
  async #replay(length) {
    const { body, journal, task, client } = this.#subject;
    const { keys, observe } = this.#trace();
    /** @type {Host['sync']} */
    const sync = async ({ after }) => journal.read(after, length);
    const outcome = await dryRun(body, { task: task(), sync, observe }, { client });
    if (this.#difference) fail(this.#difference);
    return { keys, outcome };
  }

  /** Follows one execution. Calls with explicit keys may come in any order. */
  #trace() {
    /** @type {Set<string>} */
    const keys = new Set();
    const observe = (/** @type {ObservedCall} */ call) => {
      const { prefix, key, position } = call;
      keys.add(key);
      if (position !== undefined) this.#compare(`${prefix}${position}`, call);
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

/** A `pace` that lets one call go on in each turn, the latest first. */
function lastFirst() {
  /** @type {(() => void)[]} */
  const held = [];
  return async () => {
    /** @type {PromiseWithResolvers<void>} */
    const { promise, resolve } = Promise.withResolvers();
    if (held.push(resolve) === 1)
      do {
        await nextTurn();
        held.pop()?.();
      } while (held.length > 0);
    await promise;
  };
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
 * @param {string} [remedy]
 * @returns {never}
 */
function fail(difference, remedy = 'read clocks, random numbers and outside data only in steps') {
  throw finalError('NOT_DETERMINISTIC', `${difference}: ${remedy}`);
}
