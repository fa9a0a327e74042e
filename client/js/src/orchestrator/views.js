// Shows runs and tasks with the names and states of the JavaScript orchestrator API.

import { OrcError } from '../errors.js';

/** @import { ErrorFields } from '../errors.js' */
/** @import { Failure, Run, Task } from '../client/wire.js' */

export const WorkflowState = Object.freeze({
  PENDING: 'pending',
  RUNNING: 'running',
  PAUSED: 'paused',
  COMPLETED: 'completed',
  FAILED: 'failed',
  CANCELLED: 'cancelled',
});

export const StepState = Object.freeze({
  PENDING: 'pending',
  RUNNING: 'running',
  COMPLETED: 'completed',
  FAILED: 'failed',
  SKIPPED: 'skipped',
});

export const TaskState = Object.freeze({
  PENDING: 'pending',
  QUEUED: 'queued',
  RUNNING: 'running',
  COMPLETED: 'completed',
  FAILED: 'failed',
  CANCELLED: 'cancelled',
  BLOCKED: 'blocked',
});

/** @typedef {(typeof WorkflowState)[keyof typeof WorkflowState]} WorkflowStateName */
/** @typedef {(typeof StepState)[keyof typeof StepState]} StepStateName */
/** @typedef {(typeof TaskState)[keyof typeof TaskState]} TaskStateName */
/** @typedef {ReturnType<typeof workflowStatus>} WorkflowStatus */
/** @typedef {ReturnType<typeof taskStatus>} TaskStatus */

// The statuses of the cluster that have another name here.
/** @type {Record<string, WorkflowStateName>} */
const WORKFLOW_STATES = { queued: 'pending', waiting: 'running', cancelling: 'running', timed_out: 'failed' };
/** @type {Record<string, StepStateName>} */
const STEP_STATES = {
  ready: 'pending',
  evaluating: 'running',
  waiting: 'running',
  retrying: 'running',
  cancelled: 'skipped',
  timed_out: 'failed',
};
/** @type {Record<string, TaskStateName>} */
const TASK_STATES = { retrying: 'pending', timed_out: 'failed' };

/** @param {Run} run */
export function workflowStatus(run) {
  const steps = run.steps.map((step) => ({
    id: step.id,
    name: step.name,
    state: STEP_STATES[step.status] ?? step.status,
    startedAt: date(step.startedAt),
    completedAt: date(step.endedAt),
    result: step.output,
    error: step.error,
  }));
  const currentStep = steps.filter(({ state }) => state !== 'pending' && state !== 'running').length;
  return {
    id: run.id,
    name: run.workflow,
    state: WORKFLOW_STATES[run.status] ?? run.status,
    conclusion: run.conclusion,
    currentStep,
    totalSteps: steps.length,
    progress: (currentStep / steps.length) * 100,
    createdAt: new Date(run.createdAt),
    startedAt: date(run.startedAt),
    completedAt: date(run.endedAt),
    retryCount: run.steps.reduce((sum, step) => sum + Math.max(step.attempts - 1, 0), 0),
    waitingFor: run.waitingFor,
    result: run.outputs,
    error: run.error,
    steps,
  };
}

/** @param {Task} task */
export function taskStatus(task) {
  const startedAt = date(task.startedAt);
  const completedAt = date(task.endedAt);
  return {
    id: task.id,
    name: task.name,
    type: task.action,
    state: TASK_STATES[task.status] ?? task.status,
    priority: task.priority,
    scheduledAt: new Date(task.createdAt),
    startedAt,
    completedAt,
    executionTime: startedAt && completedAt && completedAt.getTime() - startedAt.getTime(),
    retryCount: Math.max(task.attempts - 1, 0),
    dependencies: task.dependencies,
    dependenciesMet: task.waitingFor?.reason !== 'dependencies' && task.error?.code !== 'DEPENDENCY_FAILED',
    waitingFor: task.waitingFor,
    result: task.output,
    error: task.error,
  };
}

/**
 * The statuses of the cluster that are shown as a state.
 * @param {TaskStateName} state
 */
export function statusesOfTaskState(state) {
  const renamed = Object.keys(TASK_STATES).filter((status) => TASK_STATES[status] === state);
  return state === 'pending' ? renamed : [state, ...renamed];
}

/**
 * @param {Failure | undefined} failure
 * @param {ErrorFields} subject
 */
export function failureError(failure, { workflowId, taskId, componentId }) {
  const { code = 'TIMED_OUT', message = 'the time limit was exceeded' } = failure ?? {};
  return new OrcError(code, message, { workflowId, taskId, componentId });
}

/** @param {string | null | undefined} time */
function date(time) {
  return time ? new Date(time) : null;
}
