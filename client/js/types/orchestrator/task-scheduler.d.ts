import { Emitter } from './emitter.js';
export { TaskState } from './views.js';
import type { WaitOptions } from '../client/polling.js';
import type { CallOptions } from '../client/transport.js';
import type { Duration, Priority, TaskRequest } from '../client/wire.js';
import type { OrcError } from '../errors.js';
import type { AssignedTask, TaskContext } from '../worker/attempt.js';
import type { OrchestratorConfig } from './config.js';
import type { Connection } from './connection.js';
import type { HandlerOptions } from './task-workers.js';
import type { TaskStateName, TaskStatus } from './views.js';
/** @import { WaitOptions } from '../client/polling.js' */
/** @import { CallOptions } from '../client/transport.js' */
/** @import { ClusterEvent, Duration, Priority, TaskRequest } from '../client/wire.js' */
/** @import { OrcError } from '../errors.js' */
/** @import { AssignedTask, TaskContext } from '../worker/attempt.js' */
/** @import { OrchestratorConfig } from './config.js' */
/** @import { Connection } from './connection.js' */
/** @import { HandlerOptions } from './task-workers.js' */
/** @import { TaskStateName, TaskStatus } from './views.js' */
export declare const TaskPriority: Readonly<{
    LOW: 1;
    NORMAL: 2;
    HIGH: 3;
    CRITICAL: 4;
    URGENT: 5;
}>;
export type TaskDefinition = TaskRequest & {
    type?: string;
};
export type TaskLimits = {
    /**
     * The time limit of one attempt.
     */
    timeout?: Duration;
    /**
     * How many attempts may follow the first.
     */
    maxRetries?: number;
    retryDelay?: Duration;
    priority?: Priority;
    autoStart?: true;
};
export type TaskOptions = TaskLimits & CallOptions;
export type RunningTask<Payload = any> = AssignedTask<Payload> & {
    type: string;
    workflowId?: string;
};
export type TaskSummary = {
    id: string;
    state: TaskStateName;
    name?: string;
    type?: string;
    priority?: number;
    payload?: any;
};
export type TaskEvent = {
    taskId: string;
    task: TaskSummary;
};
export type TaskEvents = {
    taskScheduled: TaskEvent & {
        options: TaskOptions;
    };
    taskQueued: TaskEvent;
    taskStarted: TaskEvent;
    taskCompleted: TaskEvent & {
        result: any;
    };
    taskFailed: TaskEvent & {
        error: OrcError;
    };
    taskCancelled: TaskEvent;
    deadlockDetected: {
        id: string;
    };
    executeTask: {
        taskId: string;
        task: RunningTask;
        context: TaskContext;
        callback: (error: unknown, result?: unknown) => void;
    };
};
/**
 * Schedules tasks, and executes them in this process. Its events leave out the tasks of workflow steps.
 * @extends {Emitter<TaskEvents>}
 */
export declare class TaskScheduler extends Emitter<TaskEvents> {
    #private;
    /**
     * @param {Connection} connection
     * @param {Emitter<any>} parent
     */
    constructor(connection: Connection, parent: Emitter<any>);
    /**
     * Executes the tasks and steps of an action in this process.
     * @template [Payload=any]
     * @param {string} action
     * @param {(task: RunningTask<Payload>, context: TaskContext) => unknown} [handler] Returns the result, or
     *   throws. Without a handler, each task is emitted as `executeTask`.
     * @param {HandlerOptions} [options]
     */
    registerTask<Payload = any>(action: string, handler?: (task: RunningTask<Payload>, context: TaskContext) => unknown, options?: HandlerOptions): void;
    /**
     * Schedules a task. Its events follow after this call has resolved.
     * @param {TaskDefinition} task
     * @param {TaskOptions} [options]
     * @returns {Promise<string>} The id of the task.
     */
    scheduleTask(task: TaskDefinition, options?: TaskOptions): Promise<string>;
    /**
     * Only checks that the task exists, because it starts by itself.
     * @param {string} id
     */
    startTask(id: string): Promise<void>;
    /**
     * @param {string} id
     * @param {string} [reason]
     */
    cancelTask(id: string, reason?: string): Promise<void>;
    /**
     * Schedules a failed task again.
     * @param {string} id
     * @returns {Promise<string>} The id of the new task.
     */
    retryTask(id: string): Promise<string>;
    /**
     * @param {string} id
     * @returns {Promise<TaskStatus>}
     */
    getTaskStatus(id: string): Promise<TaskStatus>;
    /**
     * The newest tasks in a state, without their results.
     * @param {TaskStateName} state
     * @param {{ limit?: number }} [options] `limit` is 500 by default.
     * @returns {Promise<TaskStatus[]>}
     */
    getTasksByState(state: TaskStateName, { limit }?: {
        limit?: number;
    }): Promise<TaskStatus[]>;
    /**
     * Returns the status once the task has ended, whether it completed or not.
     * @param {string} id
     * @param {WaitOptions} [options]
     * @returns {Promise<TaskStatus>}
     */
    waitForTask(id: string, options?: WaitOptions): Promise<TaskStatus>;
}
/**
 * The task's own values win over the options, and these over the orchestrator's settings.
 * @param {TaskDefinition} definition
 * @param {TaskOptions} options
 * @param {OrchestratorConfig} given
 * @returns {TaskRequest}
 */
export declare function toTaskRequest({ type, ...task }: TaskDefinition, options: TaskOptions, { tasks, ...given }: OrchestratorConfig): TaskRequest;
