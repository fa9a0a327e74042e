# The simulated agent reads its issue and its round from the first line of its prompt.
name: Land
triggers: { issue: { label: agent } }
steps:
  - id: work
    repeat: { until: output.land.done, max: 30 }
    steps:
      - id: code
        agent:
          provider: simulated
          prompt: |
            ${{ trigger.issue.number }} ${{ repeat.index }}
            ${{ repeat.index == 0 ? trigger.issue.text : repeat.previous.land.feedback }}
          change: { onto: "${{ repeat.index == 0 ? null : repeat.previous.land.onto }}" }
      - id: land
        action: repo.land
        with: { change: "${{ steps.code.outputs.change }}", body: "${{ steps.code.outputs.text }}" }
