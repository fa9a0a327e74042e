# Each workflow completes, whatever the faults, unless it is cancelled or loses its workspace.
# workflows.rs adds `defaults`. The action `hold` never ends by itself, and `break` fails for good.
name: form-blocks
templates:
  check:
    inputs: { suite: string }
    steps: [{ id: test, action: echo, with: { suite: "${{ inputs.suite }}" } }]
    outputs: { suite: steps.test.outputs.suite }
steps:
  - { id: check, uses: check, with: { suite: unit } }
  - { if: steps.check.outputs.suite != 'unit', action: break }
  - workflow: called
---
name: form-cleanup
steps:
  - continueOnError: true
    retry: { limit: 2, delay: 100ms }
    steps: [{ action: echo, compensate: { action: echo } }, { action: break }]
    onFailure: [{ action: echo }]
    finally: [{ action: echo }]
finally: [{ action: echo }]
---
name: form-loop
vars: { rounds: 0 }
steps:
  - repeat: { until: repeat.index == 1, every: 100ms }
    action: echo
    with: { vars: { rounds: "${{ vars.rounds + 1 }}" } }
  - { if: vars.rounds != 2, action: break }
---
name: form-race
steps:
  - { join: 1, parallel: [{ action: echo }, { action: hold }] }
  - steps:
      - { id: sibling, action: hold }
      - { id: decide, action: echo }
      - { needs: [decide], stop: { as: completed } }
---
name: form-timeouts
steps:
  - parallel:
      - { action: hold, timeout: 1s, cancelGrace: 300ms, retry: 1, continueOnError: true }
      - { steps: [{ action: hold }], timeout: 2s, continueOnError: true }
---
name: form-workspace
workspace: { name: shared, keep: 1s }
steps:
  - run: write
  - { foreach: { items: [a, b] }, run: read }
---
# The label stands for a checkout, so the job starts again instead of losing its workspace.
name: form-job
workspace: { name: job, keep: 1s }
steps:
  - { run: write, labels: { orc.checkout: "1" } }
  - { foreach: { items: [a, b] }, run: read }
---
# The job is sealed while it waits, and has no verdict if its worker is lost before that.
name: form-sealed-job
workspace: { name: sealed, keep: 1s }
steps:
  - { run: write, labels: { orc.checkout: "1" } }
  - emit: { type: job.waits }
  - run: read
---
name: form-artifacts
steps:
  - { id: make, run: write, artifacts: { file: file } }
  - { run: read, files: [make.file] }
---
name: form-kept-artifacts
retention: 1d
steps:
  - { id: make, run: write, artifacts: { file: file } }
  - { run: read, files: [make.file] }
---
name: form-scheduling
steps:
  - foreach: { items: [large, large, small] }
    action: echo
    fairness: "${{ item }}"
    rateLimit: { key: api, limit: 2, per: 300ms }
---
name: form-deployment
steps:
  - { action: echo, cache: { key: build } }
  - { action: echo, concurrency: { group: migrate, limit: 1 } }
  - { action: echo, concurrency: { group: deploy, limit: 1, onConflict: cancelRunning }, continueOnError: true }
---
name: form-waits
steps:
  - { approval: { prompt: "Deploy?" }, timeout: 2s, continueOnError: true }
  - emit: { type: parcel.sent }
  - wait: { event: parcel.sent, since: run }
  - { wait: { signal: go }, timeout: 200ms, continueOnError: true }
  - { manual: true, action: break }
