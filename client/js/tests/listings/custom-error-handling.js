orchestrator.on('error', (error) => {
    // Custom error handling logic
    if (error.code === 'COMPONENT_TIMEOUT') {
        // Handle component timeouts
        console.log(`Component ${error.componentId} timed out`);
    } else if (error.code === 'WORKFLOW_FAILED') {
        // Handle workflow failures
        console.log(`Workflow ${error.workflowId} failed`);
    }
});
