const workflowDefinition = {
    name: 'ML Model Training Pipeline',
    description: 'Complete machine learning workflow',
    steps: [
        {
            name: 'Data Preparation',
            type: 'task',
            config: { action: 'prepare_data' }
        },
        {
            name: 'Model Training',
            type: 'task',
            config: { 
                action: 'train_model',
                timeout: 3600000 // 1 hour
            }
        },
        {
            name: 'Model Validation',
            type: 'condition',
            condition: 'accuracy > 0.85'
        },
        {
            name: 'Model Deployment',
            type: 'task',
            config: { action: 'deploy_model' }
        }
    ]
};

const workflowId = await orchestrator.createWorkflow(workflowDefinition);
