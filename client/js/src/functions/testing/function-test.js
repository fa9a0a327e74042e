// Runs one durable function in a test: without a cluster, and with a clock that skips.

import { findTaskError, noVerdictOf, usage } from '../../errors.js';
import { describeFailure } from '../../worker/protocol.js';
import { VALUES } from '../../worker/stored-values.js';
import { logText } from '../../worker/text.js';
import { nextTurn } from '../../worker/turns.js';
import { detachedContext } from '../dry-run.js';
import { isRestart } from '../entries.js';
import { execute } from '../execution.js';
import { finalError, millisOf, throughJson } from '../values.js';
import { Determinism, isNotDeterministic } from './determinism.js';
import { MemoryJournal } from './memory-journal.js';

/** @import { Client } from '../../client/client.js' */
/** @import { Duration } from '../../client/wire.js' */
/** @import { Answer, Question } from '../../worker/questions.js' */
/** @import { DurableFunction } from '../definition.js' */
/** @import { EntryKind, JournalEntry, SyncRequest } from '../entries.js' */
/** @import { Host, Outcome } from '../execution.js' */
/** @import { Recorded } from '../values.js' */
/** @import { Wait } from './memory-journal.js' */

/**
 * @template [Input=any]
 * @typedef {object} TestOptions
 * @property {Input} [input]
 * @property {Record<string, (input: any) => unknown>} [calls] Return the outputs of calls, or throw. They take no
 *   time. Other calls wait for `endCall`.
 * @property {(question: Question) => Partial<Answer> | undefined} [answer] Other questions wait for `answer`.
 * @property {Date} [now] Where the clock begins.
 * @property {Client} [client] For `flow.context.client`.
 * @property {boolean} [quick] Replays only when the journal has doubled, and when the function waits or ends. A replay
 *   after each entry takes quadratic time, which is too long for thousands of entries.
 */

/** @typedef {{ key: string, kind: EntryKind, until?: Date, input?: any, question?: Question }} OpenWait */

/** A function that never ends would otherwise keep `result` busy for ever. */
const TIMERS_MAX = 1000;

/**
 * The function runs only during `run`, `advance` and `result`. After each entry, it is replayed from its first
 * line. If a replay differs, these methods reject with `NOT_DETERMINISTIC`.
 * @template [Input=any]
 * @template [Output=any]
 */
export class FunctionTest {
  /** @type {'running' | 'waiting' | 'paused' | 'completed' | 'failed' | 'cancelled'} */
  status = 'running';
  /** Why the run has failed, was cancelled or is paused. @type {any} */
  error;
  /** The sum of `flow.spend`. */
  costUsd = 0;
  /** @type {string[]} */
  logs = [];
  /** @type {DurableFunction<Input, Output>} */
  #durable;
  #options;
  #journal;
  #determinism;
  #attempt = new AbortController();
  /** @type {Map<string, string>} */
  #values = new Map();
  /** @type {Set<Promise<void>>} */
  #stubs = new Set();
  /** @type {Promise<void> | undefined} */
  #running;
  /** @type {any} */
  #output;
  #seen = 0;
  /** How often an attempt may still end without a verdict. */
  #excuseCount = 20;
  #isWriting = false;
  #graceEnd = Number.POSITIVE_INFINITY;

  /**
   * @param {DurableFunction<Input, Output>} durable
   * @param {TestOptions<NoInfer<Input>>} [options]
   */
  constructor(durable, options = {}) {
    if (!durable?.definition) throw usage('a test needs the result of `defineFunction`');
    this.#durable = durable;
    this.#options = { ...options, input: throughJson(options.input ?? {}, 'the input') };
    this.#journal = new MemoryJournal({
      now: options.now?.getTime() ?? Date.now(),
      calls: Object.keys(durable.definition.steps[0].calls ?? {}),
    });
    this.#journal.onWait = (wait) => this.#stub(wait);
    this.#determinism = this.#observe();
  }

  get now() {
    return new Date(this.#journal.now);
  }

  /**
   * The journal since the last restart.
   * @returns {JournalEntry[]}
   */
  get entries() {
    return structuredClone(this.#journal.entries);
  }

  /** @returns {OpenWait[]} */
  get waits() {
    return Array.from(this.#journal.waits.values(), ({ request: { key, kind, value, question }, until }) => ({
      key,
      kind,
      ...(Number.isFinite(until) && { until: new Date(until) }),
      ...(kind === 'call' && { input: value }),
      ...(question && { question }),
    }));
  }

  /** Runs the function until it waits or ends. */
  async run() {
    this.#running ??= this.#runAll().finally(() => {
      this.#running = undefined;
    });
    await this.#running;
  }

  /**
   * Lets time pass, and runs the function at each timer on the way.
   * @param {Duration} duration
   */
  async advance(duration) {
    const end = this.#journal.now + millisOf(duration, 'the duration');
    await this.run();
    while (this.status === 'waiting' && this.#nextTimer() <= end) await this.#runAtNextTimer();
    this.#journal.skipTo(end);
  }

  /**
   * Lets time pass until the function ends. Rejects unless it returns, also if it waits without a time limit.
   * @returns {Promise<Recorded<Output>>}
   */
  async result() {
    await this.run();
    for (let count = 0; this.status === 'waiting'; count++) {
      const keys = this.waits.map(({ key }) => key).join(', ');
      if (!Number.isFinite(this.#nextTimer()))
        throw usage(`the function waits at ${keys}: send its signal, or give its call a stub`);
      if (count === TIMERS_MAX)
        throw usage(`the function waits at ${keys} after ${count} timers: use \`advance\``);
      await this.#runAtNextTimer();
    }
    if (this.status !== 'completed') throw this.error;
    return this.#output;
  }

  /**
   * For the double of a step, which has then taken this long.
   * @param {Duration} duration
   */
  async skip(duration) {
    const millis = millisOf(duration, 'the duration');
    // The timers of other branches must be set first. A write leaves the engine one turn after the previous answer.
    for (let quiet = 0; quiet < 2; quiet = this.#isWriting ? 0 : quiet + 1) await nextTurn();
    this.#journal.skipTo(this.#journal.now + millis);
  }

  /**
   * @param {string} name
   * @param {unknown} [data]
   */
  signal(name, data = null) {
    this.#journal.signal(name, throughJson(data, `the data of the signal ${name}`));
  }

  /**
   * Answers the oldest open question, or the one with this key of the journal.
   * @param {Partial<Answer>} [answer] Approves by default.
   * @param {string} [key]
   */
  answer(answer = {}, key) {
    const value = throughJson({ approved: true, timedOut: false, ...answer }, 'the answer');
    this.#journal.end(this.#find('ask', key), { state: 'completed', value });
  }

  /**
   * Ends the oldest open call with this name, or the one with this key of the journal.
   * @param {string} name
   * @param {unknown} [output] An error fails the call.
   */
  endCall(name, output) {
    const wait = this.#find('call', name);
    if (output instanceof Error) this.#failCall(wait, output);
    else this.#completeCall(wait, output);
  }

  /** @param {string} [reason] */
  cancel(reason = 'the run was cancelled') {
    if (this.#hasEnded() || this.#journal.stopping !== undefined) return;
    const grace = millisOf(this.#durable.definition.steps[0].cancelGrace ?? 0, '`cancelGrace`');
    if (grace === 0 || this.#journal.length === 0)
      return this.#end('cancelled', finalError('CANCELLED', reason));
    this.#graceEnd = this.#journal.now + grace;
    this.#journal.stop(reason);
  }

  /**
   * Replaces the code, and resumes a paused run. As in a cluster, the run keeps its definition.
   * @param {DurableFunction<Input, Output>} durable
   */
  deploy(durable) {
    this.#durable = { ...this.#durable, body: durable.body };
    this.#determinism = this.#observe();
    if (this.status === 'paused') [this.status, this.error] = ['running', undefined];
  }

  /** Continues a failed or cancelled run, as `orc runs retry` does. */
  retry() {
    if (this.status !== 'failed' && this.status !== 'cancelled')
      throw usage(`the run is ${this.status}, but only a failed or cancelled one can be retried`);
    this.#journal.retry();
    this.#determinism = this.#observe();
    [this.status, this.error, this.#graceEnd] = ['running', undefined, Number.POSITIVE_INFINITY];
  }

  async #runAll() {
    for (;;) {
      const isWoken = this.status === 'waiting' && this.#journal.length > this.#seen;
      if (this.status === 'running' || isWoken) await this.#execute();
      else if (this.#stubs.size > 0 && this.status === 'waiting') await Promise.race(this.#stubs);
      else return;
    }
  }

  async #execute() {
    this.status = 'running';
    this.#attempt = new AbortController();
    this.#determinism.begin();
    const outcome = await execute(this.#host(), this.#durable.body);
    if (this.#attempt.signal.aborted) return;
    try {
      if (outcome.type === 'returned')
        this.#output = throughJson(outcome.value, 'the result', { code: 'INVALID_OUTPUT', isStored: true });
      await this.#determinism.judge(outcome);
    } catch (error) {
      this.#end('failed', error);
      if (isNotDeterministic(error)) throw error;
      return;
    }
    if (!this.#attempt.signal.aborted) this.#apply(outcome);
  }

  /** @param {Outcome} outcome */
  #apply(outcome) {
    const { stopping } = this.#journal;
    const noVerdict = noVerdictOf(outcome.type === 'aborted' ? findTaskError(outcome.error) : undefined);
    if ((noVerdict.wait === 'time' || noVerdict.unfit) && this.#excuseCount-- > 0) return;
    if (outcome.type === 'returned') this.#end('completed');
    else if (outcome.type === 'parked') [this.status, this.#seen] = ['waiting', outcome.seen];
    else if (outcome.type === 'diverged')
      [this.status, this.error] = ['paused', finalError('JOURNAL_DIVERGED', outcome.message)];
    else if (stopping === undefined) this.#end('failed', outcome.error);
    else this.#end('cancelled', finalError('CANCELLED', stopping));
  }

  /** @returns {Host} */
  #host() {
    const journal = this.#journal;
    const log = (/** @type {any[]} */ ...values) => void this.logs.push(logText(values));
    const costBefore = this.costUsd;
    const context = detachedContext({ signal: this.#attempt.signal, client: this.#options.client, log });
    return {
      task: this.#task(),
      context: Object.assign(context, { [VALUES]: this.#values }),
      hasEntries: journal.length > 0,
      sync: (request, signal) => (request.entries ? this.#write(request) : journal.sync(request, signal)),
      spend: async (costUsd) => this.#spend(costBefore + costUsd),
      pause: (delay) => this.skip(delay),
      now: () => journal.now,
      draining: AbortSignal.abort(),
      observe: (call) => this.#determinism.observe(call),
    };
  }

  /** @param {SyncRequest} request */
  async #write(request) {
    this.#isWriting = true;
    try {
      const restarts = request.entries?.some(isRestart);
      if (restarts) await this.#determinism.afterEntries().then(() => this.#determinism.atRest());
      const page = await this.#journal.sync(request);
      if (restarts) this.#determinism = this.#observe();
      else await this.#determinism.afterEntries();
      return page;
    } finally {
      this.#isWriting = false;
    }
  }

  #task() {
    const { name } = this.#durable;
    const payload = structuredClone(this.#options.input);
    return { id: 'task_test', name, action: name, payload, runId: 'run_test', stepId: 'main' };
  }

  /** @param {number} total */
  #spend(total) {
    this.costUsd = Math.max(this.costUsd, Number(total.toFixed(6)));
    const { name, budget } = this.#durable.definition;
    const limitUsd = budget?.run ?? budget;
    const budgets =
      typeof limitUsd === 'number' ? [{ scope: 'run', name, limitUsd, spentUsd: this.costUsd }] : [];
    return { stepUsd: this.costUsd, budgets };
  }

  /** @param {Wait} wait */
  #stub(wait) {
    const { kind, key, name = '', value, question } = wait.request;
    const answer = question && this.#options.answer?.(question);
    if (answer) this.answer(answer, key);
    const { calls = {} } = this.#options;
    if (kind !== 'call' || !Object.hasOwn(calls, name)) return;
    const stub = Promise.resolve(value)
      .then(calls[name])
      .then((output) => this.#completeCall(wait, output))
      .catch((error) => this.#failCall(wait, error))
      .finally(() => this.#stubs.delete(stub));
    this.#stubs.add(stub);
  }

  /**
   * @param {Wait} wait
   * @param {unknown} output
   */
  #completeCall(wait, output) {
    const subject = `the output of ${wait.request.key}`;
    const value = throughJson(output, subject, { code: 'INVALID_OUTPUT', isStored: true });
    this.#journal.end(wait, { state: 'completed', value });
  }

  /**
   * @param {Wait} wait
   * @param {unknown} error
   */
  #failCall(wait, error) {
    this.#journal.end(wait, { state: 'failed', error: describeFailure(error).error });
  }

  /**
   * @param {'ask' | 'call'} kind
   * @param {string | undefined} nameOrKey
   */
  #find(kind, nameOrKey) {
    for (const wait of this.#journal.waits.values()) {
      const { request } = wait;
      if (request.kind === kind && [request.name, request.key].includes(nameOrKey)) return wait;
    }
    throw usage(`no ${kind} ${nameOrKey ? `named ${nameOrKey} ` : ''}is open: await \`run()\` first`);
  }

  #nextTimer() {
    return Math.min(this.#journal.nextTimer, this.#graceEnd);
  }

  async #runAtNextTimer() {
    const time = this.#nextTimer();
    this.#journal.skipTo(time);
    if (time === this.#graceEnd)
      this.#end('cancelled', finalError('CANCELLED', this.#journal.stopping ?? ''));
    await this.run();
  }

  /**
   * @param {'completed' | 'failed' | 'cancelled'} status
   * @param {unknown} [error]
   */
  #end(status, error) {
    [this.status, this.error] = [status, error];
    this.#journal.waits.clear();
    this.#attempt.abort(error);
  }

  #hasEnded() {
    return ['completed', 'failed', 'cancelled'].includes(this.status);
  }

  #observe() {
    const { client, quick } = this.#options;
    return new Determinism({
      body: this.#durable.body,
      journal: this.#journal,
      task: () => this.#task(),
      client,
      quick,
    });
  }
}
