# A pull request starts this workflow through a hook. An agent reviews the change, a person approves, and a script
# deploys. GitHub shows the run on the commit, and Linear gets an issue about the result.
#
# deploy.sh comes from the pull request, and the code under review can influence the agent. The approval is therefore
# the only protection against a hostile pull request: read the change before you approve it.
#
# docs/guides/older-ways.md has the set-up of the hook. The workflow needs these programs:
#   orc worker --allow agent,run
#   orc bridge github --workflow preview
#   orc bridge linear --team ENG
name: Preview
title: "Pull request ${{ trigger.body.number }}"
triggers:
  webhook:
    - id: github
      secret: GITHUB_HOOK
      filter: "trigger.event == 'pull_request' && trigger.body.action in ['opened', 'synchronize']"
concurrency: { group: "pr-${{ trigger.body.number }}", onConflict: cancelRunning }
timeout: 2d
workspace: true
budget: { run: 2, workflow: 50, per: 1d }
env: { SHA: "${{ trigger.body.pull_request.head.sha }}" }
steps:
  - id: checkout
    retry: 3
    run: git init -q && git fetch -q --depth 1 "$REPOSITORY" "$SHA" && git checkout -q FETCH_HEAD
    env: { REPOSITORY: "${{ trigger.body.repository.clone_url }}" }
  - id: review
    agent:
      provider: claude-code
      prompt: Review the code in this folder. Count the bugs that must block a deployment.
      allowedTools: [Read, Grep]
      projectSettings: false
      outputSchema:
        type: object
        required: [blocking, summary]
        properties: { blocking: { type: integer }, summary: { type: string } }
  - { id: gate, condition: steps.review.outputs.blocking == 0, onFalse: fail }
  - { id: ask, approval: { prompt: "Deploy? The agent says: ${{ steps.review.outputs.summary }}", timeout: 1d } }
  - { id: deploy, run: ./deploy.sh, retry: 1 }
  - id: record
    action: linear.create_issue
    with:
      title: "Check the preview of pull request ${{ trigger.body.number }}"
      description: "${{ steps.review.outputs.summary }}"
onFailure:
  - { action: linear.report_failure, with: { key: "pr-${{ trigger.body.number }}", labels: [Bug] } }
