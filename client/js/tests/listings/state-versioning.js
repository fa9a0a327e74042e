// Enable versioning in config
const config = {
    state: { enableVersioning: true }
};

// State changes create versions automatically
await stateManager.setState('config.workers', 10);
await stateManager.setState('config.workers', 15);
await stateManager.setState('config.workers', 20);

// View versions
const versions = stateManager.getStateVersions('config.workers');
console.log(`${versions.length} versions available`);

// Restore previous version
await stateManager.restoreStateVersion('config.workers', 2);
