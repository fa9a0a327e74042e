name: Plan a requirement
strict: "0.4"
triggers: { issue: { label: plan } }
budget: { run: 50, onExceeded: ask }
sandbox: true
steps:
  - id: work
    repeat: { until: output.plan.done, max: 10 }
    steps:
      - id: think
        agent:
          provider: claude-code
          session: planner
          prompt: |
            Split this requirement into tasks. One agent resolves each with one pull request that passes the tests.
            ${{ trigger.issue.text }}
            ${{ repeat.previous.plan.feedback }}
          allowedTools: [Read, Grep, Glob]
          outputSchema: plan
          change: { onto: "${{ repeat.previous.plan.onto }}" }
      - { id: plan, action: repo.plan, with: { tasks: "${{ steps.think.outputs.tasks }}", label: agent } }
