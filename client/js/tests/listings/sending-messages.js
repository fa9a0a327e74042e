// Send message to specific component
const response = await orchestrator.sendMessage('data-processor', {
    type: 'process',
    payload: {
        data: rawData,
        operation: 'normalize'
    }
});

// Broadcast to all components
const responses = await orchestrator.componentCoordinator.broadcastMessage({
    type: 'system-update',
    payload: { version: '2.0.0' }
});
