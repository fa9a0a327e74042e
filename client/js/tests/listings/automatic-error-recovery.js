const orchestrator = new SystemOrchestrator({
    enableErrorRecovery: true,
    retryAttempts: 3,
    retryDelay: 1000
});

// Listen for error events
orchestrator.on('errorRecovered', (error) => {
    console.log(`Recovered from: ${error.message}`);
});

orchestrator.on('errorRecoveryFailed', ({ originalError, recoveryError }) => {
    console.log(`Failed to recover from: ${originalError.message}`);
});
