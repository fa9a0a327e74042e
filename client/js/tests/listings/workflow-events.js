// Listen for workflow events
orchestrator.on('workflowCreated', ({ workflowId, definition }) => {
    console.log(`Workflow created: ${definition.name}`);
});

orchestrator.on('workflowCompleted', ({ workflowId, workflow }) => {
    console.log(`Workflow completed: ${workflow.name}`);
});

orchestrator.on('workflowFailed', ({ workflowId, workflow, error }) => {
    console.log(`Workflow failed: ${workflow.name} - ${error.message}`);
});
