import { usage } from '../errors.js';
import { settleAll } from '../time.js';
import { Worker } from '../worker/worker.js';
import { DEFAULTS } from './config.js';

/** @import { TaskHandler } from '../worker/attempt.js' */
/** @import { WorkerOptions } from '../worker/worker.js' */
/** @import { Connection } from './connection.js' */

/**
 * With any of these options, the action gets a worker of its own.
 * @typedef {Pick<WorkerOptions, 'id' | 'slots' | 'labels' | 'cancelGrace' | 'drainTimeout'>} HandlerOptions
 */

/** The workers behind `registerTask`. Actions without options share one. */
export class TaskWorkers {
  #connection;
  /** @type {Map<string, { options: HandlerOptions, handler: TaskHandler }>} */
  #actions = new Map();
  /** By action, or by the empty text for the shared worker. @type {Map<string, Worker>} */
  #workers = new Map();
  /** @type {Promise<void>[]} */
  #runs = [];
  /** Present while the orchestrator is running. @type {AbortController | undefined} */
  #life;

  /** @param {Connection} connection */
  constructor(connection) {
    this.#connection = connection;
    connection.join({ start: () => this.#start(), stop: () => this.#stop() });
  }

  /**
   * @param {string} action
   * @param {HandlerOptions} options
   * @param {TaskHandler} handler
   */
  add(action, options, handler) {
    if (this.#actions.has(action)) throw usage(`${action} already has a handler`);
    if (this.#life) this.#offer(action, options, handler, this.#life.signal);
    this.#actions.set(action, { options, handler });
  }

  async #start() {
    this.#life = new AbortController();
    for (const [action, { options, handler }] of this.#actions)
      this.#offer(action, options, handler, this.#life.signal);
    await Promise.all(Array.from(this.#workers.values(), (worker) => worker.connected()));
  }

  /**
   * @param {string} action
   * @param {HandlerOptions} options
   * @param {TaskHandler} handler
   * @param {AbortSignal} signal
   */
  #offer(action, options, handler, signal) {
    const key = Object.keys(options).length === 0 ? '' : action;
    if (this.#workers.get(key)?.task(action, handler)) return;
    const { client, given, warn } = this.#connection;
    const slots = given.maxConcurrentTasks ?? DEFAULTS.maxConcurrentTasks;
    const worker = new Worker(client, { slots, ...options, onWarning: warn }).task(action, handler);
    this.#workers.set(key, worker);
    // Actions that are registered in the same turn become part of the first session.
    const run = Promise.resolve()
      .then(() => worker.run({ signal }))
      .finally(() => this.#workers.delete(key));
    this.#runs.push(
      run.catch((error) => {
        if (signal.aborted) throw error;
        this.#connection.report(error);
      }),
    );
  }

  async #stop() {
    this.#life?.abort();
    this.#life = undefined;
    await settleAll(this.#runs.splice(0));
  }
}
