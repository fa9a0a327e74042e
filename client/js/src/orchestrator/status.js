// The result of `getStatus()`. Gauges come from the cluster, and `metrics` count from `initialize()` on.

/** @import { ClusterStatus } from '../client/wire.js' */
/** @import { Connection } from './connection.js' */

/** @typedef {ReturnType<typeof systemStatus>} SystemStatus */
/** @typedef {{ initialized: boolean, shuttingDown: boolean, uptime: number }} Lifecycle */

/**
 * @param {Lifecycle} lifecycle
 * @param {{ status?: ClusterStatus, isReachable: boolean }} reading The last answer of the cluster.
 * @param {Connection} connection
 */
export function systemStatus({ initialized, shuttingDown, uptime }, { status, isReachable }, connection) {
  const isRunning = initialized && !shuttingDown && isReachable;
  const unhealthyComponents = isReachable && status ? unhealthyParts(status) : ['cluster'];
  const count = (/** @type {string} */ name) => connection.counted(name);
  /** @type {(part: string, name: string) => number} */
  const gauge = (part, name) => status?.components[part]?.[name] ?? 0;
  /** @param {string} name */
  const part = (name) => ({
    initialized,
    shuttingDown,
    healthy: isRunning && !unhealthyComponents.includes(name),
  });

  const activeWorkflows = gauge('workflowManager', 'activeWorkflows');
  const queuedWorkflows = gauge('workflowManager', 'queuedWorkflows');
  const waitingWorkflows = gauge('workflowManager', 'waitingWorkflows');
  const queuedTasks = gauge('taskScheduler', 'queuedTasks');
  const state = connection.clusterConfig.state ?? {};
  return {
    initialized,
    shuttingDown,
    healthy: isRunning && unhealthyComponents.length === 0,
    unhealthyComponents,
    uptime,
    cluster: structuredClone(status?.cluster),
    metrics: {
      workflowsCreated: count('workflowCreated'),
      workflowsCompleted: count('workflowCompleted'),
      workflowsFailed: count('workflowFailed'),
      tasksScheduled: count('taskScheduled'),
      tasksCompleted: count('taskCompleted'),
      componentMessages: count('messageSent') + count('messageQueued'),
      errors: count('error'),
      uptime,
    },
    components: {
      workflowManager: {
        ...part('workflowManager'),
        activeWorkflows,
        queuedWorkflows,
        waitingWorkflows,
        totalWorkflows: activeWorkflows + queuedWorkflows + waitingWorkflows,
        metrics: {
          created: count('workflowCreated'),
          completed: count('workflowCompleted'),
          failed: count('workflowFailed'),
          cancelled: count('workflowCancelled'),
          retried: count('workflowRetried'),
        },
      },
      componentCoordinator: {
        ...part('componentCoordinator'),
        totalComponents: gauge('componentCoordinator', 'registeredComponents'),
        connectedComponents: gauge('componentCoordinator', 'connectedComponents'),
        pendingMessages: gauge('componentCoordinator', 'messagesWaiting'),
        metrics: {
          messagesSent: count('messageSent'),
          messagesReceived: count('messageReceived'),
          messagesQueued: count('messageQueued'),
          messagesFailed: count('messageFailed'),
          componentsConnected: count('componentConnected'),
          componentsDisconnected: count('componentDisconnected'),
        },
      },
      taskScheduler: {
        ...part('taskScheduler'),
        totalTasks: count('taskScheduled'),
        queuedTasks,
        runningTasks: gauge('taskScheduler', 'runningTasks'),
        completedTasks: count('taskCompleted'),
        failedTasks: count('taskFailed'),
        queueLength: queuedTasks,
        metrics: {
          scheduled: count('taskScheduled'),
          completed: count('taskCompleted'),
          failed: count('taskFailed'),
          cancelled: count('taskCancelled'),
          retried: count('taskRetried'),
          deadlocksDetected: count('deadlockDetected'),
          averageExecutionTime: count('executionTime') / Math.max(count('taskTimed'), 1),
          totalExecutionTime: count('executionTime'),
        },
      },
      stateManager: {
        ...part('stateManager'),
        stateCount: count('stateKeys'),
        subscriptions: count('subscription') - count('subscriptionEnded'),
        watchers: count('watcher') - count('watcherEnded'),
        storageType: 'rocksdb',
        persistenceEnabled: state.enablePersistence === true && !connection.isTemporary,
        versioningEnabled: state.enableVersioning === true,
        backupEnabled: state.enableBackup === true,
        metrics: {
          stateOperations: count('stateChanged'),
          subscriptions: count('subscription'),
          watchers: count('watcher'),
        },
      },
    },
  };
}

/**
 * The failed checks of the node that answered, and the nodes that are down.
 * @param {ClusterStatus} status
 */
function unhealthyParts({ healthy, health, cluster }) {
  const down = cluster.nodes.filter((node) => node.role === 'down').map((node) => node.id);
  const parts = [...health.unhealthyComponents, ...down];
  return healthy || parts.length > 0 ? parts : ['cluster'];
}
