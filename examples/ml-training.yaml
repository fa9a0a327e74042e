# Prepares data, trains a model and deploys it. The three programs in ml-training/ do the work.
name: ML Model Training Pipeline
description: Complete machine learning workflow
inputs:
  epochs: { type: integer, default: 3, description: passes over the training rows }
  samples: { type: integer, default: 200000, description: rows of the data set }
  noise: { type: number, default: 0.25, description: how much the two classes overlap }
  seed: { type: integer, default: 7, description: random seed for the data and the initial weights }
  workdir: { type: string, default: "", description: folder for data and models (a temporary folder if empty) }
steps:
  - name: Data Preparation
    type: task
    config:
      action: prepare_data
      samples: ${{ inputs.samples }}
      noise: ${{ inputs.noise }}
      seed: ${{ inputs.seed }}
      workdir: ${{ inputs.workdir }}
  - name: Model Training
    type: task
    config:
      action: train_model
      dataset: ${{ steps.data_preparation.outputs.path }}
      epochs: ${{ inputs.epochs }}
      seed: ${{ inputs.seed }}
      timeout: 3600000 # 1 hour
  - name: Model Validation
    type: condition
    condition: 'accuracy > 0.85'
  - name: Model Deployment
    type: task
    config:
      action: deploy_model
      model: ${{ steps.model_training.outputs.model }}
      workdir: ${{ inputs.workdir }}
outputs:
  accuracy: steps.model_training.outputs.accuracy
