name: Cancel region # a verdict cancels the other steps of its block, but not the steps outside
steps:
  - parallel:
      - { id: docs, action: work }
      - steps:
          - { id: fuzz, action: work }
          - { id: soak, action: work, needs: [fuzz] }
          - { id: triage, action: work, needs: [] }
          - { stop: { as: completed }, needs: [triage], if: steps.triage.outputs.harmless }
  - { id: ship, action: work }
