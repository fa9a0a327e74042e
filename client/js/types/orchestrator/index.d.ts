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
export type ClientOptions = import('../client/transport.js').ClientOptions;
export type ClusterEvent = import('../client/wire.js').ClusterEvent;
export type Run = import('../client/wire.js').Run;
export type Task = import('../client/wire.js').Task;
export type WorkflowDefinition = import('../client/wire.js').WorkflowDefinition;
export type ReplayProblem = import('../functions/check.js').ReplayProblem;
export type FunctionOptions = import('../functions/definition.js').FunctionOptions;
export type JournalEntry = import('../functions/entries.js').JournalEntry;
export type Flow = import('../functions/flow.js').Flow;
export type StepOptions = import('../functions/step.js').StepOptions;
export type TaskContext = import('../worker/attempt.js').TaskContext;
export type ValueReference = import('../worker/stored-values.js').ValueReference;
export type WorkerOptions = import('../worker/worker.js').WorkerOptions;
export type OrchestratorConfig = import('./config.js').OrchestratorConfig;
export type OrchestratorEvents = import('./orchestrator.js').OrchestratorEvents;
export type SystemStatus = import('./status.js').SystemStatus;
export type TaskStatus = import('./views.js').TaskStatus;
export type WorkflowStatus = import('./views.js').WorkflowStatus;
export type DurableFunction<Input = any, Output = any> = import('../functions/definition.js').DurableFunction<Input, Output>;
export type TaskHandler<Payload = any> = import('../worker/attempt.js').TaskHandler<Payload>;
export type MessageHandler<Payload = any> = import('../worker/inbox.js').MessageHandler<Payload>;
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
