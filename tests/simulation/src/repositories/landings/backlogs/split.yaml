name: Split
triggers: { issue: { label: split } }
steps:
  - id: work
    repeat: { until: output.plan.done, max: 30 }
    steps:
      - id: think
        agent:
          provider: simulated
          prompt: "Split ${{ trigger.issue.text }} ${{ repeat.previous.plan.feedback }}"
          outputSchema: plan
          change: { onto: "${{ repeat.previous.plan.onto }}" }
      - { id: plan, action: repo.plan, with: { tasks: "${{ steps.think.outputs.tasks }}", label: agent } }
