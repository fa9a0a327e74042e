#!/usr/bin/env bash
# Usage: ORC_BIN=path tests/release/previous_clients.sh FOLDER [javascript] [python] [rust] [conformance] [workers] [manual]
# Runs the previous release's own tests against nodes of ORC_BIN. build_previous.sh has filled FOLDER.
set -euo pipefail
folder=$(realpath "${1:?usage: $0 FOLDER [SUITE...]}")
shift
[ $# -gt 0 ] || set -- javascript python rust conformance workers manual
export PYTHONPATH=$folder/source/client/python/src

test_javascript() { cd client/js && npm ci --prefer-offline --no-audit --no-fund && node tests/run.js; }
test_python() { cd client/python && pytest --quiet; }
test_rust() { cd tests && "$folder/bin/nodes" javascript_api::; }
test_conformance() { ORC_RUST_DRIVER=$folder/bin/conformance-driver pytest --quiet tests/conformance; }
test_workers() {
  cd node && "$folder/bin/gateway" scripts:: workspace_files:: control_flow:: patterns:: examples:: workers:: \
    caches:: commands::worker:: access::tasks::
}
# The pages on operations have no workflow files of their own, and show the versions of the release.
test_manual() {
  find README.md examples/README.md docs -name '*.md' -not -path 'docs/operations/*' -exec python tests/manual/run.py {} +
}

failed=()
for suite; do
  (cd "$folder/source" && "test_$suite") || failed+=("$suite")
done
[ ${#failed[@]} = 0 ] || { echo "error: these tests of the previous release failed: ${failed[*]}" >&2; exit 1; }
