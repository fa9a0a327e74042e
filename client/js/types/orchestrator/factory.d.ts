import { mergeConfig, validateConfig } from './config.js';
import { SystemOrchestrator } from './orchestrator.js';
import type { OrchestratorConfig } from './config.js';
/** @import { OrchestratorConfig } from './config.js' */
/** Orchestrators with preset settings. The caller's settings win. */
export declare const OrchestratorFactory: Readonly<{
    development: (config?: OrchestratorConfig) => SystemOrchestrator;
    production: (config?: OrchestratorConfig) => SystemOrchestrator;
    testing: (config?: OrchestratorConfig) => SystemOrchestrator;
}>;
export declare const OrchestratorUtils: Readonly<{
    validateConfig: typeof validateConfig;
    mergeConfig: typeof mergeConfig;
    /**
     * Returns a function for the health endpoint of a server. The function asks the cluster and never rejects.
     * @param {SystemOrchestrator} orchestrator
     */
    createHealthCheck(orchestrator: SystemOrchestrator): () => Promise<{
        healthy: boolean;
        timestamp: Date;
        status: {
            initialized: boolean;
            shuttingDown: boolean;
            healthy: boolean;
            unhealthyComponents: string[];
            uptime: number;
            cluster: {
                leader?: string | null;
                nodes: {
                    id: string;
                    role: string;
                    httpAddr: string;
                }[];
            } | undefined;
            metrics: {
                workflowsCreated: number;
                workflowsCompleted: number;
                workflowsFailed: number;
                tasksScheduled: number;
                tasksCompleted: number;
                componentMessages: number;
                errors: number;
                uptime: number;
            };
            components: {
                workflowManager: {
                    initialized: boolean;
                    shuttingDown: boolean;
                    healthy: boolean;
                    activeWorkflows: number;
                    queuedWorkflows: number;
                    waitingWorkflows: number;
                    totalWorkflows: number;
                    metrics: {
                        created: number;
                        completed: number;
                        failed: number;
                        cancelled: number;
                        retried: number;
                    };
                };
                componentCoordinator: {
                    initialized: boolean;
                    shuttingDown: boolean;
                    healthy: boolean;
                    totalComponents: number;
                    connectedComponents: number;
                    pendingMessages: number;
                    metrics: {
                        messagesSent: number;
                        messagesReceived: number;
                        messagesQueued: number;
                        messagesFailed: number;
                        componentsConnected: number;
                        componentsDisconnected: number;
                    };
                };
                taskScheduler: {
                    initialized: boolean;
                    shuttingDown: boolean;
                    healthy: boolean;
                    totalTasks: number;
                    queuedTasks: number;
                    runningTasks: number;
                    completedTasks: number;
                    failedTasks: number;
                    queueLength: number;
                    metrics: {
                        scheduled: number;
                        completed: number;
                        failed: number;
                        cancelled: number;
                        retried: number;
                        deadlocksDetected: number;
                        averageExecutionTime: number;
                        totalExecutionTime: number;
                    };
                };
                stateManager: {
                    initialized: boolean;
                    shuttingDown: boolean;
                    healthy: boolean;
                    stateCount: number;
                    subscriptions: number;
                    watchers: number;
                    storageType: string;
                    persistenceEnabled: boolean;
                    versioningEnabled: boolean;
                    backupEnabled: boolean;
                    metrics: {
                        stateOperations: number;
                        subscriptions: number;
                        watchers: number;
                    };
                };
            };
        };
    }>;
}>;
