import type { ClusterStatus } from '../client/wire.js';
import type { Connection } from './connection.js';
export type SystemStatus = ReturnType<typeof systemStatus>;
export type Lifecycle = {
    initialized: boolean;
    shuttingDown: boolean;
    uptime: number;
};
/** @import { ClusterStatus } from '../client/wire.js' */
/** @import { Connection } from './connection.js' */
/** @typedef {ReturnType<typeof systemStatus>} SystemStatus */
/** @typedef {{ initialized: boolean, shuttingDown: boolean, uptime: number }} Lifecycle */
/**
 * @param {Lifecycle} lifecycle
 * @param {{ status?: ClusterStatus, isReachable: boolean }} reading The last answer of the cluster.
 * @param {Connection} connection
 */
export declare function systemStatus({ initialized, shuttingDown, uptime }: Lifecycle, { status, isReachable }: {
    status?: ClusterStatus;
    isReachable: boolean;
}, connection: Connection): {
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
