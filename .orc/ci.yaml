# The CI of this repository. Each suite is a target of `make`, and `.ci/run` lists the tools that a worker needs.
name: CI
strict: true
triggers:
  push: { branches: [main], tags: ["v*"] }
  pullRequest: {}
inputs:
  target:
    type: string
    default: target
    description: The folder of Cargo's output. Any other folder must hold a build that has passed `make test`.
  source:
    type: string
    default: .
    description: The checkout that `target` was built from. In any other, Cargo would compile all our crates again.
  skip:
    type: string
    default: ""
    description: The suites to leave out, separated by commas.
env: { CARGO_TARGET_DIR: "${{ inputs.target }}", SOURCE: "${{ inputs.source }}" }
checkout: { depth: 0 } # The suite `interfaces` reads the commits of the releases.
timeout: 2h

x-suite: &suite
  workspace: default # Otherwise each item of a matrix gets a folder of its own, without the build.
  if: always() && steps.build.status != 'failed' && !(matrix.suite in inputs.skip.split(','))
  timeout: 80m
  env:
    SUITE: ${{ matrix.suite }}
    REPORTS: reports/${{ matrix.suite }}
    ORC_BIN: ${{ inputs.target }}/debug/orc
  run: make --keep-going "$SUITE"

x-reports: &reports
  junit: reports/${{ matrix.suite }}/*.xml

steps:
  - id: build
    if: inputs.target == 'target'
    run: make --keep-going test test-timed ci-programs

  - id: suites
    parallel:
      # These results do not depend on timing, so the suites take only idle processor time.
      - id: offline
        <<: *suite
        matrix: { suite: [lint, licenses, sim-ci, histories, laws-ci] }
        run: CARGO_INCREMENTAL=1 chrt --idle 0 make --keep-going --directory "$SOURCE" "$SUITE"

      # More than two suites with real nodes would disturb each other on two cores.
      - id: clients
        <<: *suite
        matrix:
          suite: [test-dashboard, test-js, test-python, conformance, test-packages, contract, interfaces, test-build, test-ci]
          maxParallel: 2
        reports: *reports

      - id: systems
        <<: *suite
        needs: [clients]
        matrix: { suite: [interop, test-kubernetes, install-ci], maxParallel: 1 }
        reports: *reports

      - id: faults
        <<: *suite
        needs: [systems]
        matrix: { suite: [chaos-smoke, chaos-pipelines], maxParallel: 1 }
