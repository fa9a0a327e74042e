#!/usr/bin/env bash
# Fuzzes the given targets (default: all) for SECONDS_EACH seconds each, starting from tests/fuzz/corpus and the
# inputs found by earlier runs. On a crash, the fuzzer stops, saves the input in tests/fuzz/artifacts and prints a
# command that replays it. After fixing the bug, move the input to tests/fuzz/corpus.
set -euo pipefail
cd "$(dirname "$0")/.."

seconds="${SECONDS_EACH:-60}"
# One line for each target, with its feature. Targets of one feature are neighbours, because they share a build.
chosen=$(python3 - "$@" <<'END'
import sys, tomllib
with open("tests/fuzz/Cargo.toml", "rb") as manifest:
    features = {target["name"]: target["required-features"][0] for target in tomllib.load(manifest)["bin"]}
if unknown := set(sys.argv[1:]) - set(features):
    sys.exit(f"error: there is no fuzz target {', '.join(sorted(unknown))}. Name one of: {', '.join(sorted(features))}")
for name in sorted(sys.argv[1:] or features, key=features.get):
    print(name, features[name])
END
)
command -v cargo-fuzz >/dev/null || cargo install cargo-fuzz --locked
# Lets the stable compiler accept cargo-fuzz's nightly flags. Coverage needs no other nightly feature.
export RUSTC_BOOTSTRAP=1

while read -r -u 3 target feature; do
  found="tests/fuzz/target/corpus/$target"
  mkdir -p "$found"
  # Inputs of a few hundred bytes can reach every branch. An input that takes 10 s counts as a hang.
  cargo fuzz run --fuzz-dir tests/fuzz --sanitizer none --features "$feature" "$target" "$found" "tests/fuzz/corpus/$target" -- \
    -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 -max_len=4096 -verbosity=0 -print_final_stats=1
  echo "fuzz: $target: no crash in $seconds s, $(ls "$found" | wc -l) inputs that added coverage"
done 3<<<"$chosen"
