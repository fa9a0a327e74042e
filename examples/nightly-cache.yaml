# Tests a repository every night. A cached mirror means that each run fetches only the new commits.
name: Nightly tests
triggers:
  cron: [{ schedule: "0 3 * * *", timezone: Europe/Berlin }]
inputs:
  repo: { type: string, default: "https://git.example.test/acme/app.git" }
workspace: true
defaults: { retry: 1 }
env: { REPO: "${{ inputs.repo }}" }
steps:
  - id: head
    run: |
      head=$(git ls-remote --exit-code -- "$REPO" refs/heads/main)
      echo "sha=${head%%[[:space:]]*}" >> "$ORC_OUTPUT"
  - id: fetch
    cache:
      key: "mirror-${{ steps.head.outputs.sha }}"
      restoreKeys: [mirror-]
      paths: [mirror.git]
      relocatable: true # a bare repository contains no absolute path
    run: |
      git init --quiet --bare mirror.git
      git -C mirror.git fetch -- "$REPO" +main:main
  - { id: test, run: git -C mirror.git archive main | tar -x && make unit }
outputs: { cacheHit: steps.fetch.outputs.cacheHit }
