const status = orchestrator.getStatus();
console.log(`System Status:
- Initialized: ${status.initialized}
- Healthy: ${status.healthy}
- Uptime: ${status.uptime}ms
- Active Workflows: ${status.components.workflowManager.activeWorkflows}
- Running Tasks: ${status.components.taskScheduler.runningTasks}
- Connected Components: ${status.components.componentCoordinator.connectedComponents}
`);
