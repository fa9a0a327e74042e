const config = {
    // System limits
    maxConcurrentWorkflows: 10,
    maxConcurrentTasks: 50,
    
    // Monitoring
    healthCheckInterval: 30000,
    enableMonitoring: true,
    
    // Error handling
    enableErrorRecovery: true,
    retryAttempts: 3,
    retryDelay: 1000,
    
    // Component timeouts
    componentTimeout: 60000
};
