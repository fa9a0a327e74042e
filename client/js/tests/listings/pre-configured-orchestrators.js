import { OrchestratorFactory } from './src/orchestrator/index.js';

// Development environment
const devOrchestrator = OrchestratorFactory.development({
    maxConcurrentWorkflows: 5
});

// Production environment
const prodOrchestrator = OrchestratorFactory.production({
    maxConcurrentWorkflows: 50,
    enableMonitoring: true
});

// Testing environment
const testOrchestrator = OrchestratorFactory.testing({
    enablePersistence: false
});
