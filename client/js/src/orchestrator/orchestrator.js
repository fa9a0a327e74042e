import { OrcError, printWarning, usage } from '../errors.js';
import { sleep, within } from '../time.js';
import { ComponentCoordinator } from './component-coordinator.js';
import { clusterSettings, validateConfig, withDefaults } from './config.js';
import { Connection } from './connection.js';
import { Emitter } from './emitter.js';
import { ANSWER_TIMEOUT, StatusMonitor } from './monitor.js';
import { StateManager } from './state-manager.js';
import { systemStatus } from './status.js';
import { TaskScheduler } from './task-scheduler.js';
import { failureError } from './views.js';
import { WorkflowManager } from './workflow-manager.js';

/** @import { ClusterEvent } from '../client/wire.js' */
/** @import { ComponentEvents } from './component-coordinator.js' */
/** @import { OrchestratorConfig } from './config.js' */
/** @import { StateEvents } from './state-manager.js' */
/** @import { SystemStatus } from './status.js' */
/** @import { TaskEvents } from './task-scheduler.js' */
/** @import { WorkflowEvents } from './workflow-manager.js' */

/**
 * @typedef {object} SystemEvents
 * @property {undefined} initialized
 * @property {undefined} shutdown
 * @property {OrcError} error
 * @property {OrcError} errorRecovered The error of an attempt that a later attempt has made up for.
 * @property {{ originalError: OrcError, recoveryError: OrcError }} errorRecoveryFailed
 * @property {SystemStatus} healthCheckPassed
 * @property {{ unhealthyComponents: string[], node?: string }} healthCheckFailed
 * @property {unknown} healthCheckError
 */

/** @typedef {SystemEvents & WorkflowEvents & TaskEvents & ComponentEvents & StateEvents} OrchestratorEvents */

/**
 * Workflows, tasks, components and state of a cluster behind one object. It emits the events of its four parts.
 * @extends {Emitter<OrchestratorEvents>}
 */
export class SystemOrchestrator extends Emitter {
  #connection;
  #monitor;
  /** @type {Promise<void> | undefined} */
  #starting;
  /** @type {Promise<void> | undefined} */
  #stopping;
  /** Defined while the orchestrator is running. @type {number | undefined} */
  #startedAt;

  /**
   * Checks the settings, and connects to nothing yet.
   * @param {OrchestratorConfig} [config]
   */
  constructor(config = {}) {
    const warn = config.onWarning ?? printWarning;
    super(warn);
    const { errors, warnings } = validateConfig(config);
    if (errors.length > 0) throw usage(`the configuration is not valid: ${errors.join('; ')}`);
    for (const warning of warnings) warn(warning);

    const connection = new Connection(config, (error) => this.#emitError(error) || warn(error.message));
    this.#connection = connection;
    this.#monitor = new StatusMonitor(connection);
    /** The given settings with the defaults of the others. A cluster that was joined may have other values. */
    this.config = withDefaults(config);
    this.workflowManager = new WorkflowManager(connection, this);
    this.taskScheduler = new TaskScheduler(connection, this);
    this.componentCoordinator = new ComponentCoordinator(connection, this);
    this.stateManager = new StateManager(connection, this);
    connection.join({ apply: (event) => this.#apply(event) });
  }

  /** The plain client, for the rest of the HTTP API. */
  get client() {
    return this.#connection.client;
  }

  /**
   * Joins the cluster at `url` or `ORC_ADDR`. Without either, it starts its own. The process then stays
   * alive until `shutdown()`.
   */
  async initialize() {
    if (this.#stopping) throw usage('the orchestrator was shut down: create a new one');
    this.#starting ??= this.#start();
    return this.#starting;
  }

  /** Lets running handlers finish, disconnects, and stops the cluster if `initialize()` started it. */
  shutdown() {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  /** @type {WorkflowManager['createWorkflow']} */
  createWorkflow = (definition, options) => this.workflowManager.createWorkflow(definition, options);

  /** @type {WorkflowManager['waitForWorkflow']} */
  waitForWorkflow = (id, options) => this.workflowManager.waitForWorkflow(id, options);

  /** @type {TaskScheduler['registerTask']} */
  registerTask = (action, handler, options) => this.taskScheduler.registerTask(action, handler, options);

  /** @type {TaskScheduler['scheduleTask']} */
  scheduleTask = (task, options) => this.taskScheduler.scheduleTask(task, options);

  /** @type {TaskScheduler['waitForTask']} */
  waitForTask = (id, options) => this.taskScheduler.waitForTask(id, options);

  /** @type {ComponentCoordinator['sendMessage']} */
  sendMessage = (id, message, options) => this.componentCoordinator.sendMessage(id, message, options);

  /**
   * The status as it was a moment ago.
   * @returns {SystemStatus}
   */
  getStatus() {
    const initialized = this.#startedAt !== undefined;
    const uptime = this.#startedAt === undefined ? 0 : Math.round(performance.now() - this.#startedAt);
    const shuttingDown = initialized && this.#stopping !== undefined;
    return systemStatus({ initialized, shuttingDown, uptime }, this.#monitor, this.#connection);
  }

  /**
   * Reads the status from the cluster.
   * @returns {Promise<SystemStatus>}
   */
  async fetchStatus() {
    await Promise.all([this.#monitor.refresh(), this.#connection.catchUp()]);
    return this.getStatus();
  }

  /** Gives the cluster the settings that were passed to the constructor. This affects all its users. */
  async configureCluster() {
    await this.client.request('PUT', '/cluster/config', { body: clusterSettings(this.#connection.given) });
    await this.#connection.seeWrite();
  }

  async #start() {
    try {
      await this.#connection.open();
    } catch (error) {
      // A worker that was refused fails to stop with the same error.
      await this.#connection.close().catch(() => {});
      this.#starting = undefined;
      throw error;
    }
    this.#startedAt = performance.now();
    if (this.config.enableMonitoring) this.#checkHealth(this.#connection.signal);
    this.emit('initialized', undefined);
  }

  async #stop() {
    await Promise.allSettled([this.#starting]);
    if (this.#startedAt === undefined) return;
    try {
      await this.#connection.close();
    } finally {
      this.#startedAt = undefined;
      this.emit('shutdown', undefined);
    }
  }

  /** @param {AbortSignal} signal */
  async #checkHealth(signal) {
    for (;;) {
      await sleep(this.config.healthCheckInterval, signal);
      const refresh = this.#monitor.refresh().catch((error) => {
        if (!this.#stopping) this.emit('healthCheckError', error);
      });
      await within(ANSWER_TIMEOUT, refresh);
      if (this.#stopping) return;
      const status = this.getStatus();
      if (status.healthy) this.emit('healthCheckPassed', status);
      else this.emit('healthCheckFailed', { unhealthyComponents: status.unhealthyComponents });
    }
  }

  /** @param {ClusterEvent} event */
  #apply({ type, data }) {
    const subject = { workflowId: data.runId, taskId: data.taskId, componentId: data.componentId };
    if (type === 'error') this.#emitError(new OrcError(data.code, data.message, subject));
    if (type === 'error.recovered') this.emit('errorRecovered', failureError(data, subject));
    if (type === 'error.recoveryFailed') {
      const originalError = failureError(data.originalError, subject);
      this.emit('errorRecoveryFailed', {
        originalError,
        recoveryError: failureError(data.recoveryError, subject),
      });
    }
    // The orchestrator's own check reaches only one node.
    if (type === 'health.checkFailed' && this.config.enableMonitoring) {
      this.emit('healthCheckFailed', { unhealthyComponents: data.unhealthyComponents, node: data.node });
    }
  }

  /** @param {OrcError} error */
  #emitError(error) {
    this.#connection.count('error');
    return this.emit('error', error);
  }
}
