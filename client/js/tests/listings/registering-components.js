await orchestrator.componentCoordinator.registerComponent('data-processor', {
    name: 'Data Processing Service',
    type: 'processor',
    version: '2.1.0',
    capabilities: ['validate', 'transform', 'enrich']
});
