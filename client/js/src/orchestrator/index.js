// The public interface of the package.

export { Client } from '../client/client.js';
export { DevCluster } from '../client/dev-cluster.js';
export { OrcError, TaskError } from '../errors.js';
export { checkFunctions } from '../functions/check.js';
export { defineFunction } from '../functions/definition.js';
export { withFlow } from '../functions/handler.js';
export { FunctionTest } from '../functions/testing/function-test.js';
export { StepError } from '../functions/values.js';
export { ask } from '../worker/questions.js';
export { fetchValue, storeValue } from '../worker/stored-values.js';
export { setVars } from '../worker/vars.js';
export { Worker } from '../worker/worker.js';
export { ComponentCoordinator, ComponentState, MessageType } from './component-coordinator.js';
export { OrchestratorFactory, OrchestratorUtils } from './factory.js';
export { SystemOrchestrator } from './orchestrator.js';
export { StateManager, StateOperation, StateType } from './state-manager.js';
export { TaskPriority, TaskScheduler } from './task-scheduler.js';
export { StepState, TaskState, WorkflowState } from './views.js';
export { WorkflowManager } from './workflow-manager.js';

/** @typedef {import('../client/transport.js').ClientOptions} ClientOptions */
/** @typedef {import('../client/wire.js').ClusterEvent} ClusterEvent */
/** @typedef {import('../client/wire.js').Run} Run */
/** @typedef {import('../client/wire.js').Task} Task */
/** @typedef {import('../client/wire.js').WorkflowDefinition} WorkflowDefinition */
/** @typedef {import('../functions/check.js').ReplayProblem} ReplayProblem */
/** @typedef {import('../functions/definition.js').FunctionOptions} FunctionOptions */
/** @typedef {import('../functions/entries.js').JournalEntry} JournalEntry */
/** @typedef {import('../functions/flow.js').Flow} Flow */
/** @typedef {import('../functions/step.js').StepOptions} StepOptions */
/** @typedef {import('../worker/attempt.js').TaskContext} TaskContext */
/** @typedef {import('../worker/stored-values.js').ValueReference} ValueReference */
/** @typedef {import('../worker/worker.js').WorkerOptions} WorkerOptions */
/** @typedef {import('./config.js').OrchestratorConfig} OrchestratorConfig */
/** @typedef {import('./orchestrator.js').OrchestratorEvents} OrchestratorEvents */
/** @typedef {import('./status.js').SystemStatus} SystemStatus */
/** @typedef {import('./views.js').TaskStatus} TaskStatus */
/** @typedef {import('./views.js').WorkflowStatus} WorkflowStatus */

/**
 * @template [Input=any]
 * @template [Output=any]
 * @typedef {import('../functions/definition.js').DurableFunction<Input, Output>} DurableFunction
 */

/**
 * @template [Payload=any]
 * @typedef {import('../worker/attempt.js').TaskHandler<Payload>} TaskHandler
 */

/**
 * @template [Payload=any]
 * @typedef {import('../worker/inbox.js').MessageHandler<Payload>} MessageHandler
 */
