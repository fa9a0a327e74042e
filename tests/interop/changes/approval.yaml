name: Resolve an issue
triggers: { issue: { label: agent } }
budget: { run: 5, onExceeded: ask }
steps:
  - id: review
    repeat: { until: output.ask.approved, max: 3 }
    steps:
      - id: code
        agent:
          provider: claude-code
          session: dev
          prompt: |
            Resolve this issue: ${{ trigger.issue.title }}
            ${{ trigger.issue.body }}
            ${{ repeat.index > 0 ? 'The reviewer rejected your change. ' + repeat.previous.ask.comment : '' }}
          allowedTools: [Read, Edit, Write, Bash]
          ask: true
          check: make -f Makefile test
          change: { protect: [".*", ".*/**", Makefile] }
      - id: pr
        action: repo.pull_request
        with:
          change: ${{ steps.code.outputs.change }}
          title: "Resolve: ${{ trigger.issue.title }}"
          body: "Closes #${{ trigger.issue.number }}. Review it at ${{ run.url }}"
      - id: ask
        approval: { prompt: "Merge this change?", subject: "${{ steps.pr.outputs.change }}" }
        continueOnError: true
  - { id: merge, action: repo.merge, with: { approval: "${{ steps.review.outputs.ask }}" } }
