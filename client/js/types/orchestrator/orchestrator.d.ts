import { OrcError } from '../errors.js';
import { ComponentCoordinator } from './component-coordinator.js';
import { Emitter } from './emitter.js';
import { StateManager } from './state-manager.js';
import { TaskScheduler } from './task-scheduler.js';
import { WorkflowManager } from './workflow-manager.js';
import type { ComponentEvents } from './component-coordinator.js';
import type { OrchestratorConfig } from './config.js';
import type { StateEvents } from './state-manager.js';
import type { SystemStatus } from './status.js';
import type { TaskEvents } from './task-scheduler.js';
import type { WorkflowEvents } from './workflow-manager.js';
export type SystemEvents = {
    initialized: undefined;
    shutdown: undefined;
    error: OrcError;
    /**
     * The error of an attempt that a later attempt has made up for.
     */
    errorRecovered: OrcError;
    errorRecoveryFailed: {
        originalError: OrcError;
        recoveryError: OrcError;
    };
    healthCheckPassed: SystemStatus;
    healthCheckFailed: {
        unhealthyComponents: string[];
        node?: string;
    };
    healthCheckError: unknown;
};
export type OrchestratorEvents = SystemEvents & WorkflowEvents & TaskEvents & ComponentEvents & StateEvents;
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
export declare class SystemOrchestrator extends Emitter<OrchestratorEvents> {
    #private;
    /** The given settings with the defaults of the others. A cluster that was joined may have other values. */
    config: {
        maxConcurrentWorkflows: number;
        maxConcurrentTasks: number;
        healthCheckInterval: number;
        enableMonitoring: boolean;
        enableErrorRecovery: boolean;
        retryAttempts: number;
        retryDelay: number;
        componentTimeout: number;
        enablePersistence: boolean;
        workflow: {
            stepTimeout: number;
            workflowTimeout: number;
            enableParallelExecution: boolean;
            enableRetry: boolean;
            maxRetryAttempts: number;
            retryDelay: number;
        };
        components: {
            messageTimeout: number;
            heartbeatInterval: number;
            enableHeartbeat: boolean;
            enableMessageQueue: boolean;
            maxQueueSize: number;
            maxRetryAttempts: number;
            retryDelay: number;
        };
        tasks: {
            taskTimeout: number;
            schedulingInterval: number;
            enablePriorityScheduling: boolean;
            enableDependencyResolution: boolean;
            deadlockDetectionInterval: number;
            maxRetryAttempts: number;
            retryDelay: number;
        };
        state: {
            enablePersistence: boolean;
            enableVersioning: boolean;
            enableBackup: boolean;
            persistenceInterval: number;
            maxVersions: number;
            backupInterval: number;
            storageType: string;
            storagePath: string;
            cachePrefix: string;
            compressionEnabled: boolean;
            encryptionEnabled: boolean;
        };
    };
    workflowManager: WorkflowManager;
    taskScheduler: TaskScheduler;
    componentCoordinator: ComponentCoordinator;
    stateManager: StateManager;
    /**
     * Checks the settings, and connects to nothing yet.
     * @param {OrchestratorConfig} [config]
     */
    constructor(config?: OrchestratorConfig);
    /** The plain client, for the rest of the HTTP API. */
    get client(): import("./index.js").Client;
    /**
     * Joins the cluster at `url` or `ORC_ADDR`. Without either, it starts its own. The process then stays
     * alive until `shutdown()`.
     */
    initialize(): Promise<void>;
    /** Lets running handlers finish, disconnects, and stops the cluster if `initialize()` started it. */
    shutdown(): Promise<void>;
    /** @type {WorkflowManager['createWorkflow']} */
    createWorkflow: WorkflowManager['createWorkflow'];
    /** @type {WorkflowManager['waitForWorkflow']} */
    waitForWorkflow: WorkflowManager['waitForWorkflow'];
    /** @type {TaskScheduler['registerTask']} */
    registerTask: TaskScheduler['registerTask'];
    /** @type {TaskScheduler['scheduleTask']} */
    scheduleTask: TaskScheduler['scheduleTask'];
    /** @type {TaskScheduler['waitForTask']} */
    waitForTask: TaskScheduler['waitForTask'];
    /** @type {ComponentCoordinator['sendMessage']} */
    sendMessage: ComponentCoordinator['sendMessage'];
    /**
     * The status as it was a moment ago.
     * @returns {SystemStatus}
     */
    getStatus(): SystemStatus;
    /**
     * Reads the status from the cluster.
     * @returns {Promise<SystemStatus>}
     */
    fetchStatus(): Promise<SystemStatus>;
    /** Gives the cluster the settings that were passed to the constructor. This affects all its users. */
    configureCluster(): Promise<void>;
}
