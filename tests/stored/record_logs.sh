#!/usr/bin/env bash
# Records logs/rules-VERSION with the rules, encodings and tests of a commit. See README.md.
set -euo pipefail

if (($# < 2)); then
  echo "usage: $0 COMMIT VERSION..." >&2
  exit 2
fi
root=$(cd "$(dirname "$0")/../.." && pwd)
scratch=${CARGO_TARGET_DIR:-$root/target}/record-logs
rm -rf "$scratch/source"
mkdir -p "$scratch/source/captured"
git -C "$root" archive "$1" | tar -xm -C "$scratch/source"
shift
cd "$scratch/source"

# A commit that has no recorder gets the current one.
if [[ ! -d domain/src/tests/recorded ]]; then
  cp -R "$root/domain/src/tests/recorded" domain/src/tests/
  sed -i 's/retry\.flow/retry.extension.flow/' domain/src/tests/recorded/scenarios.rs
  printf 'mod recorded;\nuse self::recorded::apply;\n' >>domain/src/tests/mod.rs
  sed -n '/^\[dev-dependencies\]/,$p' "$root/domain/Cargo.toml" >>domain/Cargo.toml
  mkdir tests/stored/logs
fi

run_tests() { cargo test --quiet --target-dir ../target -p orc-domain --lib -- "$@"; }

unset SEED
# The tests of properties inject bugs, so their logs cannot be replayed.
ORC_CAPTURE_TO=$PWD/captured HISTORIES=8 run_tests --skip properties:: --skip recorded_logs
# Large logs replay slowly. Only those that cover a command or an old rule of their own are kept.
find captured -type f -size +19k ! -name '*::random_*' ! -name '*::a_rewrap_*' ! -name '*::recorded::*' \
  ! -name '*::long_printed_output_*' ! -name '*_never_fails_for_its_output' -delete
ORC_RECORD_FROM=$PWD/captured ORC_RECORD_RULES="$*" run_tests recorded_logs
for version in "$@"; do
  cp "tests/stored/logs/rules-$version" "$root/tests/stored/logs/"
done
