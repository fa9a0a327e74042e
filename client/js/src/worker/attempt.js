// One attempt of a task, from its start until the cluster has accepted or refused its result.

import { path } from '../client/address.js';
import { withWaitReports } from '../client/wait-reports.js';
import { findTaskError, isTaskError, noVerdictOf, TaskError, usage } from '../errors.js';
import { after } from '../time.js';
import { Heartbeats } from './heartbeats.js';
import { AttemptLog } from './log.js';
import { describeFailure, encodeResult, withJson } from './protocol.js';
import { ASKER } from './questions.js';
import { logText, traceOf } from './text.js';
import { takeTurn } from './turns.js';

/** @import { Client } from '../client/client.js' */
/** @import { TraceContext } from '../client/wire.js' */
/** @import { Lease } from '../functions/handler.js' */
/** @import { Outlet } from './outlet.js' */
/** @import { NodeMessage } from './protocol.js' */
/** @import { AskingContext } from './questions.js' */

/**
 * @template [Payload=any]
 * @typedef {object} AssignedTask
 * @property {string} id
 * @property {string} name
 * @property {string} action
 * @property {Payload} payload For a step, its `with` or `config`.
 * @property {string} [runId]
 * @property {string} [stepId]
 */

/**
 * @typedef {object} TaskContext
 * @property {AbortSignal} signal Aborts when the attempt is cancelled, times out, parks or is given to another
 *   worker.
 * @property {{ (...values: any[]): void, (text: string): void }} log Adds lines to the log of the task.
 *   Objects are written as JSON, and errors with their stacks and causes.
 * @property {() => void} heartbeat Reports progress, and is cheap. A task with a `heartbeatTimeout` fails
 *   without these calls.
 * @property {number} attempt The number of this attempt, from 1.
 * @property {number} attemptsMax
 * @property {Date} deadline When the attempt times out, by the clock of this machine.
 * @property {string | undefined} credential The token of this attempt. There is none while access is open.
 * @property {Client} client Calls the cluster with that token.
 * @property {TraceContext} [trace] The parent for the handler's own spans, if the task is part of a trace.
 */

/**
 * Returns the output of the task as a JSON value, or throws.
 * @template [Payload=any]
 * @typedef {(task: AssignedTask<Payload>, context: TaskContext) => unknown} TaskHandler
 */

const OUTPUT_BYTES_MAX = 256 * 1024;
/** A result is sent again if the node does not answer within this time. */
const ANSWER_TIMEOUT = 10_000;

export class Attempt {
  #outlet;
  #cancelGrace;
  #log;
  #controller = new AbortController();
  /** Why the handler was asked to stop. @type {TaskError | undefined} */
  #stopReason;
  #isParked = false;
  #isLent = false;
  /** @type {Record<string, unknown> | undefined} */
  #vars;
  #wasInterrupted = false;
  /** On the scale of `performance.now()`. */
  #deadline = Number.POSITIVE_INFINITY;
  /** @type {string | undefined} */
  #result;
  #isOver = false;
  #cancelTimer = () => {};
  /** @type {Heartbeats | undefined} */
  #heartbeats;

  /**
   * @param {Outlet} outlet
   * @param {NodeMessage} order
   * @param {number} cancelGrace
   */
  constructor(outlet, { taskId, token }, cancelGrace) {
    /** @type {{ taskId: string, token: number }} */
    this.ref = { taskId, token };
    this.#outlet = outlet;
    this.#cancelGrace = cancelGrace;
    this.#log = new AttemptLog(outlet, this.ref);
  }

  get isRunning() {
    return !this.#isOver;
  }

  /**
   * @param {TaskHandler} handler
   * @param {NodeMessage} order
   * @param {Client} client
   */
  async run(handler, order, client) {
    const { heartbeatTimeout } = order;
    const remaining = this.#outlet.timeUntil(order.deadline);
    this.#startClock(remaining);
    if (heartbeatTimeout) this.#heartbeats = new Heartbeats(this.#outlet, this.ref, heartbeatTimeout);
    const context = this.#context(order, remaining, client);
    await takeTurn();
    if (this.#isOver) return;
    try {
      if (this.#stopReason) throw this.#stopReason;
      const reportWait = (/** @type {string} */ id) =>
        client.request('POST', path`/tasks/${this.ref.taskId}/awaits`, {
          body: { token: this.ref.token, id },
        });
      const output = await withWaitReports(reportWait, () => handler(taskOf(order), context));
      if (this.#stopReason && (this.#isParked || output === undefined)) throw this.#stopReason;
      // A handler that was asked to stop may return partial work. Cleanup can read it, but the attempt fails.
      const result = this.#stopReason
        ? { type: 'fail', ...this.ref, ...describeFailure(this.#stopReason) }
        : { type: 'complete', ...this.ref, vars: this.#vars };
      this.#finish(withJson(result, 'output', encodeResult(output, OUTPUT_BYTES_MAX)));
    } catch (error) {
      if (!this.#stopReason && (!isTaskError(error) || error.cause !== undefined))
        this.#log.write(traceOf(error));
      this.fail(this.#stopReason ?? error);
    }
  }

  /**
   * The node expects a result even for an attempt that this worker has never received.
   * @param {string} reason
   */
  cancelUnknown(reason) {
    this.#wasInterrupted = true;
    this.fail(cancellation(reason));
  }

  /** @param {string} reason */
  cancel(reason) {
    // The cluster need not wait for a result that was in time.
    if (!this.#isOver) this.#outlet.send({ type: 'heartbeat', attempts: [this.ref], inTime: false });
    this.#interrupt(cancellation(reason));
  }

  /**
   * @param {unknown} error
   * @param {{ wait?: string, seen?: number, unfit?: string }} [noVerdict]
   */
  fail(error, noVerdict = noVerdictOf(findTaskError(error))) {
    this.#finish(JSON.stringify({ type: 'fail', ...this.ref, ...describeFailure(error), ...noVerdict }));
  }

  /** Sends the log and the result, if there is one, and repeats that until `forget` is called. */
  report() {
    this.#log.flush();
    if (this.#result === undefined) return;
    this.#outlet.send(this.#result);
    this.reportAfter(ANSWER_TIMEOUT);
  }

  /** @param {number} delay */
  reportAfter(delay) {
    if (this.#result === undefined) return;
    this.#cancelTimer();
    this.#cancelTimer = after(delay, () => this.report());
  }

  /** Ends the attempt without a further result. */
  forget() {
    if (!this.#isOver) this.#controller.abort(cancellation('the attempt no longer belongs to this worker'));
    this.#end();
    this.#result = undefined;
  }

  /**
   * @param {NodeMessage} order
   * @param {number} remaining
   * @param {Client} client
   * @returns {AskingContext}
   */
  #context(order, remaining, client) {
    const { attempt, attemptsMax, credential, trace } = order;
    const controller = this.#controller;
    /** @type {Client | undefined} */
    let own;
    // Most handlers use neither the signal nor the client, and both take time to create.
    return {
      get signal() {
        return controller.signal;
      },
      get client() {
        own ??= credential ? client.withToken(credential) : client;
        return own;
      },
      log: (...values) => {
        if (!this.#isOver) this.#log.write(logText(values));
      },
      heartbeat: () => {
        if (!this.#isOver) this.#heartbeats?.request();
      },
      attempt,
      attemptsMax,
      deadline: new Date(Date.now() + remaining),
      credential,
      trace,
      [ASKER]: {
        client,
        ref: this.ref,
        park: (reason) => this.#park(reason),
        setVars: (vars) => {
          this.#vars = { ...this.#vars, ...vars };
        },
        lease: (context) => this.#lend(order, remaining, context),
      },
    };
  }

  /** @param {number} timeout */
  #startClock(timeout) {
    this.#deadline = performance.now() + timeout;
    this.#cancelTimer();
    this.#cancelTimer = after(timeout, () =>
      this.#interrupt(new TaskError('TASK_TIMEOUT', 'the attempt did not end before its deadline')),
    );
  }

  /**
   * @param {NodeMessage} order
   * @param {number} timeout
   * @param {TaskContext} context
   * @returns {Lease}
   */
  #lend(order, timeout, context) {
    if (this.#isLent) throw usage('a task has one journal, so its handler can call `withFlow` only once');
    this.#isLent = true;
    return {
      task: taskOf(order),
      hasEntries: order.journalLength > 0,
      secrets: Object.values(order.secrets ?? {}),
      outlet: this.#outlet,
      restartClock: () => {
        if (this.#isOver || this.#stopReason) return;
        this.#startClock(timeout);
        context.deadline.setTime(Date.now() + timeout);
      },
      fail: (error, ending) => (this.#stopReason ? this.fail(this.#stopReason) : this.fail(error, ending)),
    };
  }

  /** @param {TaskError} reason */
  #park(reason) {
    this.#isParked ||= !this.#stopReason;
    this.#stop(reason);
  }

  /** @param {TaskError} reason A cancellation or a timeout. */
  #interrupt(reason) {
    this.#wasInterrupted = true;
    this.#stop(reason);
  }

  /**
   * Asks the handler to stop. A handler that ignores this is abandoned after the grace time.
   * @param {TaskError} reason
   */
  #stop(reason) {
    if (this.#isOver || this.#stopReason) return;
    this.#stopReason = reason;
    this.#cancelTimer();
    this.#cancelTimer = after(this.#cancelGrace, () => this.fail(reason));
    this.#controller.abort(reason);
  }

  /** @param {string} result */
  #finish(result) {
    if (this.#isOver) return;
    this.#end();
    // A handler that blocks the event loop can pass its deadline before the timer fires.
    const isInTime = !this.#wasInterrupted && performance.now() < this.#deadline;
    // A node reads a result faster if this field is the last.
    this.#result = `${result.slice(0, -1)},"inTime":${isInTime}}`;
    this.report();
  }

  #end() {
    this.#isOver = true;
    this.#cancelTimer();
    this.#heartbeats?.cancel();
  }
}

/**
 * @param {NodeMessage} order
 * @returns {AssignedTask}
 */
function taskOf({ taskId: id, name, action, payload, runId, stepId }) {
  return { id, name, action, payload, runId, stepId };
}

/** @param {string} reason */
function cancellation(reason) {
  return new TaskError('CANCELLED', reason, { retryable: false });
}
