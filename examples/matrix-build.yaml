# Builds every combination of branch and packing, each in a workspace of its own, and collects the results.
name: Matrix build
inputs:
  repo: { type: string, required: true }
env: { REPO: "${{ inputs.repo }}" }
defaults: { retry: 1 }
templates:
  package:
    inputs: { ref: string, name: string, flags: string }
    env: { REF: "${{ inputs.ref }}", NAME: "${{ inputs.ref }}-${{ inputs.name }}", FLAGS: "${{ inputs.flags }}" }
    steps:
      - { id: checkout, run: 'git init -q && git fetch --depth 1 -- "$REPO" "$REF" && git checkout -qf FETCH_HEAD' }
      - { id: make, run: make && make smoke, artifacts: { dist: "dist/**" } }
steps:
  - id: build
    foreach: { items: [main, change], as: ref, index: row, failFast: false }
    steps:
      - id: variants
        foreach: { items: [{ name: plain, flags: "" }, { name: small, flags: --compress }], as: packing, failFast: false }
        workspace: true
        uses: package
        with: { ref: "${{ ref }}", name: "${{ packing.name }}", flags: "${{ packing.flags }}" }
  - { id: collect, files: [build.dist], run: ls dist, artifacts: { all: "dist/**" } }
outputs: { packages: "steps.collect.outputs.stdout.trim().split('\\n')" }
