// What a durable function calls. Each member checks its arguments, and passes the call to its branch.

import { kindOf } from '../json.js';
import { never } from './branch.js';
import { digestOf } from './digest.js';
import { runAll, runRace } from './forks.js';
import { runStep } from './step.js';
import { checked, millisOf, misuse, throughJson } from './values.js';

/** @import { Duration } from '../client/wire.js' */
/** @import { AssignedTask, TaskContext } from '../worker/attempt.js' */
/** @import { Answer, Question } from '../worker/questions.js' */
/** @import { Branch } from './branch.js' */
/** @import { StepOptions } from './step.js' */
/** @import { Recorded } from './values.js' */

/**
 * @template [Input=any]
 * @template [Output=unknown]
 * @typedef {(input: Input, flow: Flow) => Output | Promise<Output>} FunctionBody
 */

/** @typedef {{ key?: string }} KeyOption The key replaces the count of the name. Calls with keys may overlap. */
/** @typedef {(branch: Flow) => unknown} BranchBody */
/** @typedef {readonly BranchBody[] | [] | Record<string, BranchBody>} Branches */

/**
 * @template {Branches} All
 * @typedef {{ -readonly [Name in keyof All]: All[Name] extends (branch: any) => infer Value ? Awaited<Value> : never }} Values
 */

/**
 * @template {Branches} All
 * @typedef {All extends readonly BranchBody[] ? { winner: number, value: Awaited<ReturnType<All[number]>> }
 *   : { [Name in keyof All]: { winner: Name, value: Values<All>[Name] } }[keyof All]} Winner
 */

/** Records the steps and waits of one branch of a function. */
export class Flow {
  #branch;

  /** @param {Branch} branch */
  constructor(branch) {
    this.#branch = branch;
  }

  /** @returns {AssignedTask} */
  get task() {
    return this.#branch.execution.host.task;
  }

  /** @returns {TaskContext} */
  get context() {
    return this.#branch.execution.host.context;
  }

  /**
   * For the work of steps. It aborts when the attempt is stopped, or when this branch has lost a race.
   * @returns {AbortSignal}
   */
  get abortSignal() {
    return this.#branch.abortSignal;
  }

  /**
   * Calls `work` with `args`, and records its result or its final error. A replay returns the record.
   * @template {readonly unknown[]} Args
   * @template Result
   * @overload
   * @param {string} name
   * @param {(...args: Args) => Result} work
   * @param {Readonly<NoInfer<Args>>} args If a replay has other arguments, the run pauses.
   * @param {StepOptions} [options]
   * @returns {Promise<Recorded<Awaited<Result>>>}
   */
  /**
   * Calls `work`, and records its result or its final error. A replay returns the record.
   * @template Result
   * @overload
   * @param {string} name
   * @param {() => Result} work
   * @param {StepOptions} [options]
   * @returns {Promise<Recorded<Awaited<Result>>>}
   */
  /**
   * @param {string} name
   * @param {(...args: any[]) => unknown} work
   * @param {any} [args]
   * @param {StepOptions} [options]
   * @returns {Promise<any>}
   */
  async step(name, work, args, options) {
    const hasArgs = Array.isArray(args) || args === undefined;
    const given = (hasArgs ? options : args) ?? {};
    const isOption = (/** @type {string} */ field) => ['retry', 'effects', 'key'].includes(field);
    if (kindOf(given) !== 'Object' || !Object.keys(given).every(isOption)) {
      const form = '`flow.step(name, work, [arguments], { retry, effects, key })`';
      throw misuse(`the step ${name} has an unknown option, or arguments outside a list: use ${form}`);
    }
    return runStep(this.#branch, { name, work, args: hasArgs ? (args ?? []) : [] }, given);
  }

  /**
   * Runs a list or an object of branches, and returns their values in the same shape. When all have ended, it throws
   * the error of the first failed one.
   * @template {Branches} All
   * @param {string} name
   * @param {All} branches
   * @param {KeyOption} [options]
   * @returns {Promise<Values<All>>}
   */
  async all(name, branches, options = {}) {
    const { key } = checked(name, options);
    const codes = codesOf(name, branches);
    const values = await runAll(this.#branch, { name, key, codes }, codes.length);
    const named = () => Object.fromEntries(Object.keys(branches).map((field, at) => [field, values[at]]));
    return /** @type {any} */ (Array.isArray(branches) ? values : named());
  }

  /**
   * Like `all`, with one branch for each item.
   * @template Item, Value
   * @param {string} name
   * @param {Iterable<Item>} items
   * @param {(branch: Flow, item: Item, index: number) => Value} body
   * @param {KeyOption & { concurrency?: number }} [options] By default, all branches run at once.
   * @returns {Promise<Awaited<Value>[]>}
   */
  async map(name, items, body, options = {}) {
    const { key, concurrency = Number.POSITIVE_INFINITY } = checked(name, options, ['key', 'concurrency']);
    if (typeof items?.[Symbol.iterator] !== 'function' || typeof body !== 'function')
      throw misuse(`${name} needs a list and a function, as in \`flow.map(name, items, body)\``);
    if (!(concurrency >= 1))
      throw misuse(`the \`concurrency\` of ${name} is ${concurrency}, but must be at least 1`);
    const codes = Array.from(
      items,
      (item, index) => (/** @type {Branch} */ branch) => body(new Flow(branch), item, index),
    );
    return /** @type {any} */ (await runAll(this.#branch, { name, key, codes }, concurrency));
  }

  /**
   * Returns the name or position of the first branch that ends, and its value, or throws its error. The other
   * branches stop. Their calls are cancelled, and their signals return to the run.
   * @template {Branches} All
   * @param {string} name
   * @param {All} branches
   * @param {KeyOption} [options]
   * @returns {Promise<Winner<All>>}
   */
  async race(name, branches, options = {}) {
    const { key } = checked(name, options);
    const codes = codesOf(name, branches);
    if (codes.length === 0) throw misuse(`the race ${name} needs at least one branch`);
    const { position, value } = await runRace(this.#branch, { name, key, codes });
    const winner = Array.isArray(branches) ? position : Object.keys(branches)[position];
    return /** @type {any} */ ({ winner, value });
  }

  /**
   * Waits without a slot.
   * @param {string} name
   * @param {Duration} duration
   * @param {KeyOption} [options]
   * @returns {Promise<void>}
   */
  async sleep(name, duration, options = {}) {
    const { key } = checked(name, options);
    const millis = millisOf(duration, `the duration in \`flow.sleep(${JSON.stringify(name)}, duration)\``);
    await this.#branch.record({ name, kind: 'sleep', key }, (write) =>
      write({ state: 'waiting', duration: millis }),
    );
  }

  /**
   * Takes the oldest signal with this name, or waits for one.
   * @template [Data=any]
   * @overload
   * @param {string} name
   * @param {KeyOption & { timeout?: undefined }} [options]
   * @returns {Promise<{ data: Data }>}
   */
  /**
   * Takes the oldest signal with this name, or waits for one. After the timeout, it returns `undefined`.
   * @template [Data=any]
   * @overload
   * @param {string} name
   * @param {KeyOption & { timeout?: Duration }} options
   * @returns {Promise<{ data: Data } | undefined>}
   */
  /**
   * @param {string} name
   * @param {KeyOption & { timeout?: Duration }} [options]
   * @returns {Promise<{ data: any } | undefined>}
   */
  async signal(name, options = {}) {
    const { key, timeout } = checked(name, options, ['key', 'timeout']);
    const duration =
      timeout === undefined ? undefined : millisOf(timeout, `the timeout of the signal ${name}`);
    const entry = await this.#branch.record({ name, kind: 'signal', key }, (write) =>
      write({ state: 'waiting', name, duration }),
    );
    if (entry.state !== 'timedOut') return { data: entry.value ?? null };
    if (duration !== undefined) return undefined;
    this.#branch.diverge(entry.key, 'has timed out, but now has no time limit');
    return never();
  }

  /**
   * Runs the step with this name in the function's `calls` as a child run, and returns its output.
   * @template [Output=any]
   * @param {string} name
   * @param {object} [input] The expressions of that step read it as `call`.
   * @param {KeyOption} [options]
   * @returns {Promise<Output>}
   */
  async call(name, input = {}, options = {}) {
    const { key } = checked(name, options);
    const value = throughJson(input, `the input of the call ${name}`, { isStored: true });
    if (kindOf(value) !== 'Object') throw misuse(`the input of the call ${name} must be an object`);
    const digest = digestOf(value, this.#branch.execution.host.secrets);
    const entry = await this.#branch.record({ name, kind: 'call', key, digest, content: value }, (write) =>
      write({ state: 'waiting', name, value }),
    );
    return entry.value ?? null;
  }

  /**
   * Returns a person's answer.
   * @param {Question} question
   * @returns {Promise<Answer>}
   */
  async ask(question) {
    const asked = throughJson(question, 'the question', { isStored: true });
    if (typeof asked?.prompt !== 'string')
      throw misuse('a question needs a prompt, as in `flow.ask({ prompt })`');
    // As with a sleep, another time does not make the recorded result wrong.
    const { key, timeout, ...content } = asked;
    if (timeout !== undefined) asked.timeout = millisOf(timeout, 'the timeout of the question');
    const digest = digestOf(content, this.#branch.execution.host.secrets);
    const entry = await this.#branch.record({ name: 'ask', kind: 'ask', key, digest, content }, (write) =>
      write({ state: 'waiting', question: asked }),
    );
    return { timedOut: false, ...entry.value };
  }

  /**
   * Charges the budgets of the run once. It then throws `BUDGET_EXCEEDED` if one of them is used up.
   * @param {number} usd
   * @param {KeyOption} [options]
   * @returns {Promise<void>}
   */
  async spend(usd, options = {}) {
    const { key } = checked('spend', options);
    return this.#branch.execution.meter.spend(this.#branch, usd, key);
  }

  /**
   * Starts the function again with this input and an empty journal. The run keeps its id and its signals.
   * @param {unknown} input
   * @returns {Promise<never>}
   */
  async restart(input) {
    const branch = this.#branch;
    if (branch.prefix) throw misuse(`the branch ${branch.prefix} cannot restart: do it after the fork`);
    const value = throughJson(input, 'the input of the restart', { isStored: true });
    await branch.record({ name: 'restart', kind: 'restart' }, (write) =>
      write({ state: 'completed', value }),
    );
    branch.execution.end({ type: 'restarted' });
    return never();
  }
}

/**
 * @param {string} name
 * @param {Branches} branches
 */
function codesOf(name, branches) {
  const bodies = ['Array', 'Object'].includes(kindOf(branches)) ? Object.values(branches) : [undefined];
  return bodies.map((body) => {
    if (typeof body === 'function') return (/** @type {Branch} */ branch) => body(new Flow(branch));
    throw misuse(`the branches of ${name} must be functions, as in \`[(branch) => branch.step(…)]\``);
  });
}
