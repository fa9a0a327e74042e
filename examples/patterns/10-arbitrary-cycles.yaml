name: Arbitrary cycles # a loop with two entries and two exits
inputs: { hasDraft: { type: boolean, default: true } }
steps:
  - repeat: { until: output.review.approved, max: 10 }
    steps:
      - { id: write, action: work, if: repeat.index > 0 || !inputs.hasDraft }
      - { stop: { as: completed }, if: has(steps.write.outputs.withdrawn) }
      - { id: review, action: work }
  - { id: close, action: work }
