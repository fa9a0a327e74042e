import { path } from './address.js';
import { listItems, logLines } from './polling.js';

/** @import { ReadOptions, WaitOptions } from './polling.js' */
/** @import { CallOptions, Transport } from './transport.js' */
/** @import { LogLine, Task, TaskRequest } from './wire.js' */

/** @typedef {{ status?: string[], action?: string, runId?: string, since?: string, q?: string }} TaskFilter */

/** Units of work for workers. */
export class Tasks {
  #transport;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * @param {TaskRequest} task
   * @param {CallOptions} [options]
   * @returns {Promise<string>} The id of the task.
   */
  async schedule(task, options) {
    return (await this.#transport.call('POST', '/tasks', { ...options, body: task })).taskId;
  }

  /**
   * Creates up to 1,000 tasks: all of them or none.
   * @param {TaskRequest[]} tasks
   * @param {CallOptions} [options]
   * @returns {Promise<string[]>} Their ids, in the same order.
   */
  async scheduleAll(tasks, options) {
    /** @type {{ tasks: { taskId: string }[] }} */
    const answer = await this.#transport.call('POST', '/tasks', { ...options, body: tasks });
    return answer.tasks.map((task) => task.taskId);
  }

  /**
   * @param {string} id
   * @param {ReadOptions} [options]
   * @returns {Promise<Task>}
   */
  async get(id, options) {
    return this.#transport.call('GET', path`/tasks/${id}`, options);
  }

  /**
   * Returns the task once it has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<Task>}
   */
  async wait(id, options = {}) {
    return this.#transport.waits.untilEnd(id, path`/tasks/${id}`, options);
  }

  /**
   * Yields the matching tasks, newest first.
   * @param {TaskFilter & ReadOptions} [filter]
   * @returns {AsyncGenerator<Task, void, void>}
   */
  list(filter = {}) {
    return listItems(this.#transport, '/tasks', filter);
  }

  /**
   * Yields the lines that the log has now, oldest first.
   * @param {string} id
   * @param {{ q?: string, tail?: number } & ReadOptions} [filter]
   * @returns {AsyncGenerator<LogLine, void, void>}
   */
  logs(id, filter = {}) {
    return logLines(this.#transport, path`/tasks/${id}/logs`, filter);
  }

  /**
   * @param {string} id
   * @param {{ reason?: string } & CallOptions} [options]
   */
  async cancel(id, { reason, ...options } = {}) {
    await this.#transport.call('POST', path`/tasks/${id}/cancel`, { ...options, body: { reason } });
  }

  /**
   * Schedules a task from the dead-letter list again.
   * @param {string} id
   * @param {CallOptions} [options]
   * @returns {Promise<string>} The id of the new task.
   */
  async retry(id, options) {
    return (await this.#transport.call('POST', path`/tasks/${id}/retry`, options)).taskId;
  }
}
