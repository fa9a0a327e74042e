import { usage } from '../errors.js';
import { withInherited } from './config.js';
import { Emitter } from './emitter.js';
import { Submissions } from './submissions.js';
import { failureError, workflowStatus } from './views.js';

/** @import { WaitOptions } from '../client/polling.js' */
/** @import { StartOptions } from '../client/runs.js' */
/** @import { CallOptions } from '../client/transport.js' */
/** @import { ClusterEvent, StepDefinition, WorkflowDefinition } from '../client/wire.js' */
/** @import { OrcError } from '../errors.js' */
/** @import { OrchestratorConfig } from './config.js' */
/** @import { Connection } from './connection.js' */
/** @import { WorkflowStateName, WorkflowStatus } from './views.js' */

/** @typedef {StartOptions & CallOptions & { autoStart?: true }} WorkflowOptions */
/** @typedef {{ id: string, name: string, state: WorkflowStateName, conclusion?: string, result?: any }} WorkflowSummary */
/** @typedef {{ workflowId: string, workflow: WorkflowSummary }} WorkflowEvent */
/** @typedef {{ workflowId: string, stepIndex: number, step: { id: string } }} StepEvent */

/**
 * @typedef {object} WorkflowEvents
 * @property {{ workflowId: string, definition: { name: string } & Partial<WorkflowDefinition> }} workflowCreated
 * @property {WorkflowEvent} workflowStarted
 * @property {WorkflowEvent} workflowPaused
 * @property {WorkflowEvent} workflowResumed
 * @property {WorkflowEvent} workflowCompleted
 * @property {WorkflowEvent} workflowCancelled
 * @property {WorkflowEvent & { error: OrcError }} workflowFailed
 * @property {StepEvent} stepStarted
 * @property {StepEvent & { result: any }} stepCompleted
 * @property {StepEvent & { error: OrcError }} stepFailed
 */

/** @type {Record<string, [keyof WorkflowEvents, WorkflowStateName]>} */
const TRANSITIONS = {
  'workflow.started': ['workflowStarted', 'running'],
  'workflow.paused': ['workflowPaused', 'paused'],
  'workflow.resumed': ['workflowResumed', 'running'],
  'workflow.completed': ['workflowCompleted', 'completed'],
  'workflow.cancelled': ['workflowCancelled', 'cancelled'],
  'workflow.failed': ['workflowFailed', 'failed'],
  'workflow.timedOut': ['workflowFailed', 'failed'],
};

/**
 * Starts and controls workflows. The id of a workflow is the id of its run in the cluster.
 * @extends {Emitter<WorkflowEvents>}
 */
export class WorkflowManager extends Emitter {
  #connection;
  /** @type {Submissions<{ definition?: WorkflowDefinition }>} */
  #submissions = new Submissions();

  /**
   * @param {Connection} connection
   * @param {Emitter<any>} parent
   */
  constructor(connection, parent) {
    super(connection.warn, parent);
    this.#connection = connection;
    connection.join({ apply: (event) => this.#apply(event) });
  }

  /**
   * Starts a workflow. Its events follow after this call has resolved.
   * @param {WorkflowDefinition | string} definition A definition, or the name of a stored workflow.
   * @param {WorkflowOptions} [options]
   * @returns {Promise<string>} The id of the workflow.
   */
  async createWorkflow(definition, { autoStart = true, ...options } = {}) {
    if (!autoStart)
      throw usage('a workflow starts at once: to hold it, begin it with a step that waits for a signal');
    const { client, given } = this.#connection;
    const inline = typeof definition === 'string' ? undefined : definition;
    const request = client.runs.start(inline ? toWorkflowFile(inline, given) : definition, options);
    return this.#submissions.track(client, { definition: inline }, request);
  }

  /**
   * Only checks that the workflow exists, because it has started by itself.
   * @param {string} id
   */
  async startWorkflow(id) {
    await this.#connection.client.runs.get(id);
  }

  /** @param {string} id */
  async pauseWorkflow(id) {
    await this.#connection.client.runs.pause(id);
  }

  /** @param {string} id */
  async resumeWorkflow(id) {
    await this.#connection.client.runs.resume(id);
  }

  /**
   * @param {string} id
   * @param {string} [reason]
   */
  async cancelWorkflow(id, reason) {
    await this.#connection.client.runs.cancel(id, { reason });
  }

  /**
   * Continues a failed workflow from its failed steps.
   * @param {string} id
   * @returns {Promise<string>} The id of the new workflow.
   */
  async retryWorkflow(id) {
    const { client } = this.#connection;
    const newId = await this.#submissions.track(client, {}, client.runs.retry(id));
    this.#connection.count('workflowRetried');
    return newId;
  }

  /**
   * @param {string} id
   * @returns {Promise<WorkflowStatus>}
   */
  async getWorkflowStatus(id) {
    return workflowStatus(await this.#connection.client.runs.get(id));
  }

  /**
   * Returns the status once the workflow has ended, whether it completed or not.
   * @param {string} id
   * @param {WaitOptions} [options]
   * @returns {Promise<WorkflowStatus>}
   */
  async waitForWorkflow(id, options) {
    const { runs } = this.#connection.client;
    return this.#connection.whileOpen(options?.signal, (signal) =>
      runs.wait(id, { ...options, signal }).then(workflowStatus),
    );
  }

  /** @param {ClusterEvent} event */
  async #apply(event) {
    const { type, data } = event;
    const workflowId = data.runId;
    if (type === 'workflow.created') {
      const own = await this.#submissions.claim(event);
      if (own) this.#connection.missingWorkers.watch(workflowId);
      const definition = own?.definition ?? { name: data.workflow };
      this.#announce('workflowCreated', { workflowId, definition });
    } else if (Object.hasOwn(TRANSITIONS, type)) {
      const [name, state] = TRANSITIONS[type];
      const workflow = {
        id: workflowId,
        name: data.workflow,
        state,
        conclusion: data.conclusion,
        result: data.outputs,
      };
      const failure = state === 'failed' && { error: failureError(data.error, { workflowId }) };
      this.#announce(name, { workflowId, workflow, ...failure });
    } else if (type.startsWith('step.')) {
      const step = { workflowId, stepIndex: data.step, step: { id: data.stepId } };
      if (type === 'step.started') this.emit('stepStarted', step);
      if (type === 'step.completed') this.emit('stepCompleted', { ...step, result: data.output });
      if (type === 'step.failed' || type === 'step.timedOut') {
        this.emit('stepFailed', { ...step, error: failureError(data.error, { workflowId }) });
      }
    }
  }

  /**
   * @template {keyof WorkflowEvents} Name
   * @param {Name} name
   * @param {WorkflowEvents[Name]} payload
   */
  #announce(name, payload) {
    this.#connection.count(name);
    this.emit(name, payload);
  }
}

/**
 * Puts the orchestrator's settings into a definition. The definition's own values win.
 * @param {WorkflowDefinition} definition
 * @param {OrchestratorConfig} given
 * @returns {WorkflowDefinition}
 */
export function toWorkflowFile(definition, given) {
  const { enableErrorRecovery, workflow = {} } = withInherited(given);
  const isRetryOff = enableErrorRecovery === false || workflow.enableRetry === false;
  const limit = isRetryOff ? 1 : workflow.maxRetryAttempts;
  const retry =
    (limit ?? workflow.retryDelay) === undefined ? undefined : { limit, delay: workflow.retryDelay };
  const defaults = { timeout: workflow.stepTimeout, retry, ...definition.defaults };
  return { timeout: workflow.workflowTimeout, ...definition, defaults, steps: toSteps(definition.steps) };
}

/**
 * Malformed steps stay as they are, so that the node names the mistake.
 * @param {StepDefinition[]} steps
 * @returns {StepDefinition[]}
 */
function toSteps(steps) {
  if (!Array.isArray(steps)) return steps;
  return steps.map((original) => {
    if (original?.constructor !== Object) return original;
    const { dependencies, ...step } = original;
    if (dependencies?.length > 0) step.needs = [step.needs ?? [], dependencies].flat();
    if (step.type === 'delay' && step.wait === undefined) step.delay ??= 1000;
    if (step.steps) step.steps = toSteps(step.steps);
    return step;
  });
}
