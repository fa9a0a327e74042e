#!/usr/bin/env bash
# Builds and runs the tests of `make test`. The last line counts the tests that this machine had to skip.
# Arguments go to the Rust tests.
set -euo pipefail
cd "$(dirname "$0")/.."

# The first run downloads Python packages and the image for containers, which can happen beside the compiler.
{ tools/python_env.sh httpx websockets && tools/with_docker.sh true; } >/dev/null &
cargo quick-test --no-run || { wait && exit 1; }
wait $!
# Nodes must not wait while the disk writes gigabytes of build output.
sync
bin=$(tools/python_env.sh httpx websockets)
ORC_TEST_SKIPS=$(mktemp -t orc-skips-XXXXXX)
export ORC_TEST_SKIPS
logs=$(mktemp -d -t orc-logs-XXXXXX)
trap 'jobs -p -r | xargs -r kill; rm -rf "$ORC_TEST_SKIPS" "$logs"' EXIT
failed=()

ORC_BIN=${CARGO_TARGET_DIR:-target}/debug/orc PATH=$bin:$PATH PYTHONPATH=$PWD/client/python/src \
  python tests/manual/run.py --jobs 1 >"$logs/manual" 2>&1 &
manual=$!

# Most tests wait for nodes and timers, so more tests run at once than there are processors.
threads=${THREADS:-$(($(nproc) + 4))}
if cargo nextest --version >/dev/null 2>&1; then
  cargo quick-test --doc --quiet >"$logs/examples" 2>&1 &
  examples=$!
  tools/with_docker.sh cargo quick-nextest --test-threads "$threads" -- "$@" || failed+=("the Rust tests")
  wait $examples || failed+=("the examples in comments")
else
  tools/with_docker.sh cargo quick-test --no-fail-fast -- --test-threads "$threads" "$@" || failed+=("the Rust tests")
fi

wait $manual || failed+=("the manual")
cat "$logs"/*

sort --unique "$ORC_TEST_SKIPS"
skipped=$(cut -d ' ' -f 2 "$ORC_TEST_SKIPS" | sort --unique | wc -l)
if [ ${#failed[@]} -gt 0 ]; then
  echo "make test: FAILED in $(printf '%s; ' "${failed[@]}")$skipped skipped"
  exit 1
fi
echo "make test: passed; $skipped skipped"
