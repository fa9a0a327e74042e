name: Issue
triggers: { issue: { label: agent } }
steps:
  - id: work
    repeat: { until: output.land.done, max: 3 }
    steps:
      - id: code
        sandbox: false
        agent:
          provider: sh
          prompt: echo round >> /srv/rounds; echo fixed | tee fix
          change: { onto: "${{ repeat.previous.land.onto }}" }
      - { id: land, action: repo.land, with: { change: "${{ steps.code.outputs.change }}" } }
