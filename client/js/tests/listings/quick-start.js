import { SystemOrchestrator } from './src/orchestrator/index.js';

// Create and initialize orchestrator
const orchestrator = new SystemOrchestrator({
    maxConcurrentWorkflows: 10,
    maxConcurrentTasks: 50,
    enableMonitoring: true,
    enableErrorRecovery: true
});

await orchestrator.initialize();

// Create a workflow
const workflowId = await orchestrator.createWorkflow({
    name: 'Data Processing Pipeline',
    steps: [
        { name: 'Validate Data', type: 'task' },
        { name: 'Transform Data', type: 'task' },
        { name: 'Store Results', type: 'task' }
    ]
});

// Schedule a task
const taskId = await orchestrator.scheduleTask({
    name: 'High Priority Analysis',
    priority: 5,
    payload: { dataset: 'customer_data' }
});

// Get system status
const status = orchestrator.getStatus();
console.log(`System healthy: ${status.healthy}`);
console.log(`Active workflows: ${status.components.workflowManager.activeWorkflows}`);

// Cleanup
await orchestrator.shutdown();
