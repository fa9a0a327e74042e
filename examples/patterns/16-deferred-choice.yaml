name: Deferred choice # the first signal chooses the branch
steps:
  - id: choice
    parallel: [{ id: accepted, wait: { signal: accept } }, { id: declined, wait: { signal: decline } }]
    join: first
  - { id: ship, action: work, if: steps.choice.outputs.winner == 'accepted' }
  - { id: refund, action: work, if: steps.choice.outputs.winner == 'declined' }
