name: Resolve an issue
strict: "0.4"
triggers: { issue: { label: agent } }
budget: { run: 5, onExceeded: ask }
sandbox: { hosts: [registry.npmjs.org] }
steps:
  - id: work
    repeat: { until: output.land.done, max: 10 }
    steps:
      - id: code
        files: [{ from: "${{ repeat.previous.land.logs }}" }]
        agent:
          provider: claude-code
          session: dev
          prompt: "${{ trigger.issue.text }}\n${{ repeat.previous.land.feedback }}"
          allowedTools: [Read, Edit, Write, Bash]
          ask: true
          change: { protect: [".*", ".*/**"], onto: "${{ repeat.previous.land.onto }}" }
      - { id: land, action: repo.land, with: { change: "${{ steps.code.outputs.change }}", body: "${{ steps.code.outputs.text }}" } }
