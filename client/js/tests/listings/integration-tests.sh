npm test tests/integration/orchestrator/
