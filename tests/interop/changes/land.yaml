# The provider `sh` stands in for an agent. It executes the issue in each round, and answers with its feedback.
name: Land
triggers: { issue: { label: agent } }
steps:
  - id: work
    repeat: { until: output.land.done, max: 5 }
    steps:
      - id: code
        sandbox: false
        files: [{ from: "${{ repeat.previous.land.logs }}" }]
        agent:
          provider: sh
          prompt: |
            round=${{ repeat.index }}
            ${{ trigger.issue.body }}
            cat <<'END'
            Done
            ${{ repeat.previous.land.feedback }}
            END
          change: { onto: "${{ repeat.previous.land.onto }}" }
      - { id: land, action: repo.land, with: { change: "${{ steps.code.outputs.change }}", body: "${{ steps.code.outputs.text }}" } }
