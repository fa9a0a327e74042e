import { OrcError } from '../errors.js';
import type { ErrorFields } from '../errors.js';
import type { Failure, Run, Task } from '../client/wire.js';
/** @import { ErrorFields } from '../errors.js' */
/** @import { Failure, Run, Task } from '../client/wire.js' */
export declare const WorkflowState: Readonly<{
    PENDING: "pending";
    RUNNING: "running";
    PAUSED: "paused";
    COMPLETED: "completed";
    FAILED: "failed";
    CANCELLED: "cancelled";
}>;
export declare const StepState: Readonly<{
    PENDING: "pending";
    RUNNING: "running";
    COMPLETED: "completed";
    FAILED: "failed";
    SKIPPED: "skipped";
}>;
export declare const TaskState: Readonly<{
    PENDING: "pending";
    QUEUED: "queued";
    RUNNING: "running";
    COMPLETED: "completed";
    FAILED: "failed";
    CANCELLED: "cancelled";
    BLOCKED: "blocked";
}>;
export type WorkflowStateName = (typeof WorkflowState)[keyof typeof WorkflowState];
export type StepStateName = (typeof StepState)[keyof typeof StepState];
export type TaskStateName = (typeof TaskState)[keyof typeof TaskState];
export type WorkflowStatus = ReturnType<typeof workflowStatus>;
export type TaskStatus = ReturnType<typeof taskStatus>;
/** @param {Run} run */
export declare function workflowStatus(run: Run): {
    id: string;
    name: string;
    state: WorkflowStateName;
    conclusion: string | null;
    currentStep: number;
    totalSteps: number;
    progress: number;
    createdAt: Date;
    startedAt: Date | null;
    completedAt: Date | null;
    retryCount: number;
    waitingFor: import("../client/wire.js").WaitingFor | null;
    result: any;
    error: Failure | null;
    steps: {
        id: string;
        name: string;
        state: StepStateName;
        startedAt: Date | null;
        completedAt: Date | null;
        result: any;
        error: Failure | null;
    }[];
};
/** @param {Task} task */
export declare function taskStatus(task: Task): {
    id: string;
    name: string;
    type: string;
    state: TaskStateName;
    priority: number;
    scheduledAt: Date;
    startedAt: Date | null;
    completedAt: Date | null;
    executionTime: number | null;
    retryCount: number;
    dependencies: string[];
    dependenciesMet: boolean;
    waitingFor: import("../client/wire.js").WaitingFor | null;
    result: any;
    error: Failure | null;
};
/**
 * The statuses of the cluster that are shown as a state.
 * @param {TaskStateName} state
 */
export declare function statusesOfTaskState(state: TaskStateName): string[];
/**
 * @param {Failure | undefined} failure
 * @param {ErrorFields} subject
 */
export declare function failureError(failure: Failure | undefined, { workflowId, taskId, componentId }: ErrorFields): OrcError;
