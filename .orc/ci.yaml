# The CI of this repository. `.ci/sizes.py` lists the suites, and `.ci/run` the tools that a worker needs.
name: CI
strict: true
triggers:
  push: { branches: [main], tags: ["v*"] }
  pullRequest: {}
inputs:
  target:
    type: string
    default: target
    description: The folder of Cargo's output. Any other folder must hold the build of `make ci-programs`.
  source:
    type: string
    default: .
    description: The checkout that `target` was built from. In any other, Cargo would compile all our crates again.
  full:
    type: boolean
    default: false
    description: Runs the full size of each suite, and the suites that have no small size.
  passed:
    type: string
    default: ""
    description: The suites that have passed on these files already, separated by commas. They are left out.
env:
  CARGO_TARGET_DIR: ${{ inputs.target }}
  SOURCE: ${{ inputs.source }}
  SIZE: "${{ inputs.full ? '--all' : '' }}"
checkout: { depth: 0 } # The number of commits selects the sizes, and the suite `interfaces` reads the releases.
timeout: 8h

x-suite: &suite
  workspace: default # Otherwise each item of a matrix gets a folder of its own, without the build.
  if: always() && steps.build.status != 'failed' && !(matrix.suite in inputs.passed.split(','))
  timeout: 2h
  env:
    SUITE: ${{ matrix.suite }}
    REPORTS: reports/${{ matrix.suite }}
    ORC_BIN: ${{ inputs.target }}/debug/orc
  # The path of the checkout is new, so an incremental cache would be of no use.
  run: CARGO_INCREMENTAL=0 .ci/sizes.py "$SUITE" $SIZE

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
        matrix:
          suite: [landings, backlogs, lint, sim, sim-breaks, git-histories, histories, git-cases, laws, git-record-check, licenses]
          maxParallel: 2
        run: cd "$SOURCE" && chrt --idle 0 .ci/sizes.py "$SUITE" $SIZE

      # More than two suites with real nodes would disturb each other on two cores.
      - id: systems
        <<: *suite
        matrix: { suite: [interop, install-ci, test-kubernetes], maxParallel: 1 }
        reports: *reports

      - id: clients
        <<: *suite
        matrix:
          suite: [test-dashboard, test-js, test-python, conformance, test-packages, contract, interfaces, test-build, test-ci, test-demo]
          maxParallel: 1
        reports: *reports

      - id: faults
        <<: *suite
        needs: [systems, clients]
        matrix: { suite: [chaos-smoke, chaos-pipelines], maxParallel: 1 }

  - id: team
    <<: *suite
    if: &full always() && inputs.full && steps.build.status != 'failed' && !(matrix.suite in inputs.passed.split(','))
    matrix: { suite: [agent-team] }
    reports: *reports

  - id: outages
    <<: *suite
    if: *full
    matrix: { suite: [breaks] }

  # These suites compile programs of their own, so they run in the checkout of the build.
  - id: searches
    <<: *suite
    if: *full
    matrix: { suite: [fail-points, chaos-mutants, laws-mutants, mutants, laws-real], maxParallel: 1 }
    run: cd "$SOURCE" && .ci/sizes.py "$SUITE" $SIZE
