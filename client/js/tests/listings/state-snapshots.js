// Create snapshot
const snapshotId = await stateManager.createSnapshot({
    metadata: { description: 'Before major update' }
});

// Modify state...
await stateManager.setState('app.version', '2.0.0');

// Restore from snapshot
await stateManager.restoreSnapshot(snapshotId);
