name: Repair the build
strict: "0.4"
triggers: { failure: { file: .orc/ci.yaml } }
budget: { run: 2, workflow: 10, per: 1d }
sandbox: { hosts: [registry.npmjs.org] }
steps:
  - id: work
    repeat: { until: output.land.done, max: 5 }
    steps:
      - id: code
        files: [{ from: "${{ repeat.previous.land.logs }}" }]
        agent:
          provider: claude-code
          session: dev
          prompt: |
            The build of ${{ git.branch }} is red. Fix the cause, and do not weaken a test.
            ${{ trigger.failure.message }}
            ${{ repeat.previous.land.feedback }}
          allowedTools: [Read, Edit, Write, Bash]
          change: { protect: [".*", ".*/**", "tests/**"], onto: "${{ repeat.previous.land.onto }}" }
      - id: land
        action: repo.land
        with: { title: Repair the build, change: "${{ steps.code.outputs.change }}", body: "${{ steps.code.outputs.text }}" }
