# Clones a repository, builds it, tests it in parallel, and deploys the build after an approval.
# Needs one or more workers with git, make and python3: orc worker --allow run
name: PR pipeline
title: "Check ${{ inputs.ref }}"
inputs:
  repo: { type: string, required: true }
  ref: { type: string, default: main }
  target: { type: string, required: true, description: the folder to deploy to }
# A new commit replaces the run of the same branch.
concurrency: { group: "${{ inputs.ref }}", onConflict: cancelRunning }
workspace: true
defaults: { retry: 1 }
env: { REPO: "${{ inputs.repo }}", REF: "${{ inputs.ref }}", TARGET: "${{ inputs.target }}" }
steps:
  - id: checkout # unlike `git clone`, these commands can be repeated after a lost attempt
    run: |
      git init --quiet
      git fetch --depth 1 -- "$REPO" "$REF"
      git checkout --quiet --force FETCH_HEAD
  - { id: build, run: make, artifacts: { dist: "dist/**" } }
  - id: tests
    parallel:
      - { id: unit, run: make unit }
      - { id: smoke, run: make smoke }
  - { id: approve, approval: { prompt: "Deploy ${{ inputs.ref }}?", timeout: 24h } }
  - id: deploy # needs only the artifact, so any worker can run it
    workspace: false
    files: [build.dist]
    concurrency: { group: deploy, limit: 1 }
    interruptible: false # from here on, a new commit waits for this run
    run: |
      mkdir -p "$TARGET"
      cp dist/wordcount.pyz "$TARGET/next.pyz"
      mv "$TARGET/next.pyz" "$TARGET/wordcount.pyz"
  - { id: notify, emit: { type: pipeline.deployed, data: { ref: "${{ inputs.ref }}" } } }
onFailure:
  - emit: { type: pipeline.failed, data: { ref: "${{ inputs.ref }}", run: "${{ run.id }}" } }
