# The CI of this repository. Each suite is a target of `make`, and `.ci/run` lists the tools that a worker needs.
name: CI
triggers:
  push: { branches: [main], tags: ["v*"] }
  pullRequest: {}
inputs:
  tested: { type: string, default: "", description: A folder with programs that have passed `make test` }
checkout: { depth: 0 } # The suite `interfaces` reads the commits of the releases.
timeout: 2h

x-suite: &suite
  workspace: default # Otherwise each item of a matrix gets a folder of its own, without the build.
  timeout: 80m
  env:
    SUITE: ${{ matrix.suite }}
    REPORTS: reports/${{ matrix.suite }}
    ORC_BIN: "${{ inputs.tested != '' ? inputs.tested : steps.build.outputs.folder }}/orc"
  run: make --keep-going "$SUITE"

x-reports: &reports
  junit: reports/${{ matrix.suite }}/*.xml

steps:
  - id: build
    if: inputs.tested == ''
    run: |
      make test test-timed
      make ci-programs
      echo "folder=$(realpath "${CARGO_TARGET_DIR:-target}/debug")" >> "$ORC_OUTPUT"

  - id: suites
    parallel:
      # These results do not depend on timing, so the suites take only idle processor time.
      - id: offline
        <<: *suite
        matrix: { suite: [lint, licenses, sim-ci, histories, laws-ci] }
        run: chrt --idle 0 make "$SUITE"

      # More than two suites with real nodes would disturb each other on two cores.
      - id: clients
        <<: *suite
        matrix:
          suite: [test-dashboard, libraries, contract, interfaces, test-build, test-ci]
          maxParallel: 2
        reports: *reports

      - id: systems
        <<: *suite
        needs: [clients]
        if: always() && steps.build.status != 'failed'
        matrix: { suite: [interop, test-kubernetes, install-ci], maxParallel: 1 }
        reports: *reports

      - id: faults
        <<: *suite
        needs: [systems]
        if: always() && steps.build.status != 'failed'
        matrix: { suite: [chaos-smoke, chaos-pipelines], maxParallel: 1 }
