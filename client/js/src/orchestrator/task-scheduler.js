import { TaskError, usage } from '../errors.js';
import { checkHandler } from '../worker/worker.js';
import { Emitter } from './emitter.js';
import { Submissions } from './submissions.js';
import { TaskWorkers } from './task-workers.js';
import { failureError, statusesOfTaskState, taskStatus } from './views.js';

export { TaskState } from './views.js';

/** @import { WaitOptions } from '../client/polling.js' */
/** @import { CallOptions } from '../client/transport.js' */
/** @import { ClusterEvent, Duration, Priority, TaskRequest } from '../client/wire.js' */
/** @import { OrcError } from '../errors.js' */
/** @import { AssignedTask, TaskContext } from '../worker/attempt.js' */
/** @import { OrchestratorConfig } from './config.js' */
/** @import { Connection } from './connection.js' */
/** @import { HandlerOptions } from './task-workers.js' */
/** @import { TaskStateName, TaskStatus } from './views.js' */

export const TaskPriority = Object.freeze({ LOW: 1, NORMAL: 2, HIGH: 3, CRITICAL: 4, URGENT: 5 });

/** @typedef {TaskRequest & { type?: string }} TaskDefinition `type` is another name for `action`. */

/**
 * @typedef {object} TaskLimits
 * @property {Duration} [timeout] The time limit of one attempt.
 * @property {number} [maxRetries] How many attempts may follow the first.
 * @property {Duration} [retryDelay]
 * @property {Priority} [priority]
 * @property {true} [autoStart]
 */

/** @typedef {TaskLimits & CallOptions} TaskOptions */

/**
 * @template [Payload=any]
 * @typedef {AssignedTask<Payload> & { type: string, workflowId?: string }} RunningTask
 */

/**
 * A task that was created before `initialize` has only `id` and `state`.
 * @typedef {{ id: string, state: TaskStateName, name?: string, type?: string, priority?: number, payload?: any }} TaskSummary
 */

/** @typedef {{ taskId: string, task: TaskSummary }} TaskEvent */

/**
 * @typedef {object} TaskEvents
 * @property {TaskEvent & { options: TaskOptions }} taskScheduled
 * @property {TaskEvent} taskQueued
 * @property {TaskEvent} taskStarted
 * @property {TaskEvent & { result: any }} taskCompleted
 * @property {TaskEvent & { error: OrcError }} taskFailed
 * @property {TaskEvent} taskCancelled
 * @property {{ id: string }} deadlockDetected
 * @property {{ taskId: string, task: RunningTask, context: TaskContext, callback: (error: unknown, result?: unknown) => void }} executeTask
 */

/** @type {Record<string, [Exclude<keyof TaskEvents, 'executeTask' | 'deadlockDetected'>, TaskStateName]>} */
const TRANSITIONS = {
  'task.queued': ['taskQueued', 'queued'],
  'task.assigned': ['taskStarted', 'running'],
  'task.completed': ['taskCompleted', 'completed'],
  'task.cancelled': ['taskCancelled', 'cancelled'],
  'task.failed': ['taskFailed', 'failed'],
  'task.timedOut': ['taskFailed', 'failed'],
};

/**
 * Schedules tasks, and executes them in this process. Its events leave out the tasks of workflow steps.
 * @extends {Emitter<TaskEvents>}
 */
export class TaskScheduler extends Emitter {
  #connection;
  #workers;
  /** @type {Submissions<{ task?: TaskDefinition, options?: TaskOptions }>} */
  #submissions = new Submissions();
  /** The tasks that have not ended. Only their first event has their name. */
  #live = /** @type {Map<string, { task: Partial<TaskSummary>, startedAt?: number }>} */ (new Map());

  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    this.#workers = new TaskWorkers(connection);
    connection.join({ load: async () => this.#live.clear(), apply: (event) => this.#apply(event) });
  }

  /**
   * Executes the tasks and steps of an action in this process.
   * @template [Payload=any]
   * @param {string} action
   * @param {(task: RunningTask<Payload>, context: TaskContext) => unknown} [handler] Returns the result, or
   *   throws. Without a handler, each task is emitted as `executeTask`.
   * @param {HandlerOptions} [options]
   */
  registerTask(action, handler = (task, context) => this.#emitTask(task, context), options = {}) {
    checkHandler(action, handler);
    this.#workers.add(action, options, (task, context) =>
      handler({ ...task, type: task.action, workflowId: task.runId }, context),
    );
  }

  /**
   * Schedules a task. Its events follow after this call has resolved.
   * @param {TaskDefinition} task
   * @param {TaskOptions} [options]
   * @returns {Promise<string>} The id of the task.
   */
  async scheduleTask(task, options = {}) {
    const { autoStart = true, signal, idempotencyKey } = options;
    if (!autoStart) throw usage('a task starts by itself: to hold it, give it `runAt` or `dependencies`');
    const { client, given } = this.#connection;
    const request = client.tasks.schedule(toTaskRequest(task, options, given), { signal, idempotencyKey });
    return this.#submissions.track(client, { task, options }, request);
  }

  /**
   * Only checks that the task exists, because it starts by itself.
   * @param {string} id
   */
  async startTask(id) {
    await this.#connection.client.tasks.get(id);
  }

  /**
   * @param {string} id
   * @param {string} [reason]
   */
  async cancelTask(id, reason) {
    await this.#connection.client.tasks.cancel(id, { reason });
  }

  /**
   * Schedules a failed task again.
   * @param {string} id
   * @returns {Promise<string>} The id of the new task.
   */
  async retryTask(id) {
    const { client } = this.#connection;
    return this.#submissions.track(client, {}, client.tasks.retry(id));
  }

  /**
   * @param {string} id
   * @returns {Promise<TaskStatus>}
   */
  async getTaskStatus(id) {
    return taskStatus(await this.#connection.client.tasks.get(id));
  }

  /**
   * The newest tasks in a state, without their results.
   * @param {TaskStateName} state
   * @param {{ limit?: number }} [options] `limit` is 500 by default.
   * @returns {Promise<TaskStatus[]>}
   */
  async getTasksByState(state, { limit = 500 } = {}) {
    const tasks = [];
    for await (const task of this.#connection.client.tasks.list({ status: statusesOfTaskState(state) })) {
      if (tasks.push(taskStatus(task)) >= limit) break;
    }
    return tasks;
  }

  /**
   * Returns the status once the task has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<TaskStatus>}
   */
  async waitForTask(id, options) {
    const { tasks } = this.#connection.client;
    return this.#connection.whileOpen(options?.signal, (signal) =>
      tasks.wait(id, { ...options, signal }).then(taskStatus),
    );
  }

  /**
   * @param {RunningTask} task
   * @param {TaskContext} context
   */
  #emitTask(task, context) {
    return new Promise((resolve, reject) => {
      /** @type {TaskEvents['executeTask']['callback']} */
      const callback = (error, result) => (error ? reject(error) : resolve(result));
      if (this.emit('executeTask', { taskId: task.id, task, context, callback })) return;
      reject(new TaskError('NO_HANDLER', `${task.action} has no handler, and executeTask has no listener`));
    });
  }

  /** @param {ClusterEvent} event */
  async #apply(event) {
    const { type, data } = event;
    if (type === 'deadlock.detected') this.#announce('deadlockDetected', { id: data.work });
    if (data.runId) return;
    if (type === 'task.created') await this.#onCreated(event);
    if (type === 'task.attemptFailed' && data.retryAt) this.#connection.count('taskRetried');
    if (Object.hasOwn(TRANSITIONS, type)) this.#onTransition(event);
  }

  /** @param {ClusterEvent} event */
  async #onCreated(event) {
    const { taskId, name, action, priority, status } = event.data;
    const own = await this.#submissions.claim(event);
    if (own) this.#connection.missingWorkers.watch(taskId);
    const task = { id: taskId, name, type: action, priority, payload: own?.task?.payload, state: status };
    this.#live.set(taskId, { task });
    this.#announce('taskScheduled', { taskId, task, options: own?.options ?? {} });
    if (status === 'queued') this.emit('taskQueued', { taskId, task });
  }

  /** @param {ClusterEvent} event */
  #onTransition({ type, at, data: { taskId, output, error } }) {
    const [name, state] = TRANSITIONS[type];
    const known = this.#live.get(taskId);
    if (known && state === 'running') known.startedAt ??= Date.parse(at);
    if (state !== 'queued' && state !== 'running') this.#live.delete(taskId);
    if (state === 'completed' && known?.startedAt) {
      this.#connection.count('taskTimed');
      this.#connection.count('executionTime', Date.parse(at) - known.startedAt);
    }
    this.#announce(name, {
      taskId,
      task: { ...known?.task, id: taskId, state },
      ...(state === 'completed' && { result: output }),
      ...(state === 'failed' && { error: failureError(error, { taskId }) }),
    });
  }

  /**
   * @template {keyof TaskEvents} Name
   * @param {Name} name
   * @param {TaskEvents[Name]} payload
   */
  #announce(name, payload) {
    this.#connection.count(name);
    this.emit(name, payload);
  }
}

/**
 * The task's own values win over the options, and these over the orchestrator's settings.
 * @param {TaskDefinition} definition
 * @param {TaskOptions} options
 * @param {OrchestratorConfig} given
 * @returns {TaskRequest}
 */
export function toTaskRequest({ type, ...task }, options, { tasks = {}, ...given }) {
  if (typeof (task.retry ?? {}) !== 'object') throw usage('`retry` is an object, as in { limit: 3 }');
  const attempts = given.enableErrorRecovery === false ? 1 : (tasks.maxRetryAttempts ?? given.retryAttempts);
  const limit = options.maxRetries === undefined ? attempts : options.maxRetries + 1;
  return {
    ...task,
    action: task.action ?? type,
    priority: task.priority ?? options.priority,
    timeout: task.timeout ?? options.timeout ?? tasks.taskTimeout,
    retry: { limit, delay: options.retryDelay ?? tasks.retryDelay ?? given.retryDelay, ...task.retry },
  };
}
