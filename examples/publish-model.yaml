# The child workflow of nightly-eval.yaml. To run it directly: orc run examples/publish-model.yaml -i accuracy=0.9
name: Publish model
inputs:
  accuracy: { type: number, required: true, description: the accuracy that the evaluation measured }
steps:
  - id: remember
    state: { get: [models.nightly.published] }
  - id: mark
    state: { set: { models.nightly.published: { accuracy: "${{ inputs.accuracy }}", run: "${{ run.id }}" } } }
    compensate:
      state: { set: { models.nightly.published: "${{ steps.remember.outputs.values['models.nightly.published'] }}" } }
  - id: announce
    action: echo
    config: { accuracy: "${{ inputs.accuracy }}" }
outputs:
  accuracy: inputs.accuracy
