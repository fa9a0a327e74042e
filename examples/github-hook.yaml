# A GitHub hook starts lint, tests and an agent review of a pull request. A person approves the deployment, which is rolled
# back if the smoke test fails. Needs a component named linear-integration, and a worker: orc worker --allow run,agent
name: GitHub pull request
workspace: true
triggers:
  webhook: [{ id: github, secret: GITHUB_HOOK, filter: "trigger.body.action in ['opened', 'synchronize']" }]
concurrency: { group: "pr-${{ trigger.body.number }}", onConflict: cancelRunning }
timeout: 2d
secrets: [DEPLOY_TOKEN]
env: { REPO_URL: "https://git.example.test/acme/app.git" }
defaults: { timeout: 10m, retry: { limit: 1, delay: 5s, backoff: 2 } }
steps:
  - id: checkout
    env: { SHA: "${{ trigger.body.pull_request.head.sha }}" }
    run: git clone --depth 1 "$REPO_URL" src && cd src && git fetch origin "$SHA" && git checkout "$SHA"
  - { id: lint, needs: [checkout], workdir: src, run: cargo clippy -- -D warnings }
  - { id: test, needs: [checkout], workdir: src, run: ./ci/test.sh, timeout: 20m }
  - id: review
    needs: [checkout]
    agent:
      provider: claude-code
      prompt: Review the diff against main. Report bugs only.
      workdir: src
      allowedTools: [Read, Grep]
      projectSettings: false
      maxTurns: 30
      outputSchema:
        type: object
        required: [blocking]
        properties: { blocking: { type: integer }, summary: { type: string } }
    timeout: 30m
  - id: gate
    needs: [lint, test, review]
    condition: steps.review.outputs.blocking == 0
    onFalse: fail
  - id: approve
    needs: [gate]
    approval: { prompt: "Deploy ${{ trigger.body.pull_request.title }}?", approvers: [release], timeout: 24h, onTimeout: reject }
  - id: deploy
    needs: [approve]
    env: { TOKEN: "${{ secrets.DEPLOY_TOKEN }}" }
    workdir: src
    run: ./ci/deploy.sh
    retry: { limit: 1, maxLost: 0 }
    compensate: { workdir: src, run: ./ci/rollback.sh }
  - { id: smoke, needs: [deploy], run: "curl --fail --silent --show-error https://staging.example.test/health", retry: { limit: 5, delay: 10s } }
onFailure:
  - message: { component: linear-integration, type: pipeline-failed, payload: { run: "${{ run.id }}" } }
