import { TaskPriority } from './src/orchestrator/task-scheduler.js';

// Schedule tasks with different priorities
await orchestrator.scheduleTask({
    name: 'Critical System Update',
    priority: TaskPriority.CRITICAL,
    payload: { updateType: 'security' }
});

await orchestrator.scheduleTask({
    name: 'Regular Maintenance',
    priority: TaskPriority.LOW,
    payload: { action: 'cleanup' }
});
