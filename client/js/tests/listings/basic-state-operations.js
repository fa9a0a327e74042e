const stateManager = orchestrator.stateManager;

// Set state
await stateManager.setState('app.version', '1.0.0');
await stateManager.setState('workflows.active', ['wf-1', 'wf-2']);

// Get state
const version = stateManager.getState('app.version');
const activeWorkflows = stateManager.getState('workflows.active');

// Subscribe to changes
const subscriptionId = stateManager.subscribe('app.*', (change) => {
    console.log(`App state changed: ${change.key} = ${change.newValue}`);
});
