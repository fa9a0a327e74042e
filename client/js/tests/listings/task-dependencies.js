// Create dependent tasks
const taskA = await orchestrator.scheduleTask({
    name: 'Data Collection',
    type: 'collection'
});

const taskB = await orchestrator.scheduleTask({
    name: 'Data Processing',
    type: 'processing',
    dependencies: [taskA] // Will wait for taskA to complete
});

const taskC = await orchestrator.scheduleTask({
    name: 'Report Generation',
    type: 'reporting',
    dependencies: [taskA, taskB] // Will wait for both tasks
});
