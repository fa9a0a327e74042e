name: Multi-merge # each branch continues with the same steps, without waiting for the other
templates:
  publish: { inputs: { what: string }, steps: [{ id: publish, action: work, with: { what: "${{ inputs.what }}" } }] }
steps:
  - parallel:
      - steps: [{ id: code, action: work }, { uses: publish, with: { what: code } }]
      - steps: [{ id: docs, action: work }, { uses: publish, with: { what: docs } }]
