# One issue has two changes. To the simulated agent and to the laws, each is an issue of its own.
name: Plan
triggers: { issue: { label: plan } }
steps:
  - id: parts
    foreach: { items: "[trigger.issue.number, trigger.issue.number + 1]", as: part, key: string(part) }
    workspace: true
    steps:
      - id: work
        repeat: { until: output.land.done, max: 30 }
        steps:
          - id: code
            agent:
              provider: simulated
              prompt: |
                ${{ part }} ${{ repeat.index }}
                ${{ repeat.index == 0 ? trigger.issue.text : repeat.previous.land.feedback }}
              change: { onto: "${{ repeat.index == 0 ? null : repeat.previous.land.onto }}" }
          - id: land
            action: repo.land
            with: { branch: "issue-${{ part }}", change: "${{ steps.code.outputs.change }}", body: "${{ steps.code.outputs.text }}" }
