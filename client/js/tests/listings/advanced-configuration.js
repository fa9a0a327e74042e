const advancedConfig = {
    // Workflow configuration
    workflow: {
        stepTimeout: 300000,
        workflowTimeout: 3600000,
        enableParallelExecution: true,
        enableRetry: true,
        maxRetryAttempts: 3,
        retryDelay: 5000
    },
    
    // Component communication
    components: {
        messageTimeout: 30000,
        heartbeatInterval: 15000,
        enableHeartbeat: true,
        enableMessageQueue: true,
        maxQueueSize: 1000
    },
    
    // Task scheduling
    tasks: {
        taskTimeout: 300000,
        schedulingInterval: 1000,
        enablePriorityScheduling: true,
        enableDependencyResolution: true,
        deadlockDetectionInterval: 30000
    },
    
    // State management
    state: {
        enablePersistence: true,
        enableVersioning: true,
        enableBackup: true,
        persistenceInterval: 30000,
        maxVersions: 10,
        backupInterval: 300000,
        storageType: 'database'
    }
};
