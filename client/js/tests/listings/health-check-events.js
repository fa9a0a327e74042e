orchestrator.on('healthCheckPassed', (status) => {
    console.log('✅ System health check passed');
});

orchestrator.on('healthCheckFailed', ({ unhealthyComponents }) => {
    console.log(`❌ Health check failed: ${unhealthyComponents.join(', ')}`);
});
