# An agent reviews a branch in the folder where it was checked out. The run fails if the agent finds a blocking bug.
# Needs a worker that has Claude Code: orc worker --allow run,agent
name: Agent review
title: "Review ${{ inputs.ref }}"
inputs:
  repo: { type: string, required: true }
  ref: { type: string, required: true }
workspace: true
steps:
  - id: checkout
    retry: 3
    env: { REPO: "${{ inputs.repo }}", REF: "${{ inputs.ref }}" }
    run: |
      git init --quiet
      git fetch -- "$REPO" +main:refs/review/base "+$REF:refs/review/head"
      git checkout --quiet --force review/head
      git diff review/base...review/head > .git/change.diff
  - id: review
    agent:
      provider: claude-code
      prompt: Review the change in .git/change.diff. Report bugs only.
      allowedTools: [Read, Grep]
      projectSettings: false # the branch must not configure its own reviewer
      maxTurns: 30
      outputSchema:
        type: object
        required: [blocking, summary]
        properties: { blocking: { type: integer }, summary: { type: string } }
    rateLimit: { key: reviews, limit: 20, per: 1m }
  - { id: gate, condition: steps.review.outputs.blocking == 0, onFalse: fail }
outputs: { summary: steps.review.outputs.summary }
