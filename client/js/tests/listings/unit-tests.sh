npm test tests/unit/orchestrator/
