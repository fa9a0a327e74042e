node src/orchestrator/examples/usage-example.js
