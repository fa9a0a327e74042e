#!/usr/bin/env bash
# Fuzzes the given targets (default: all) for SECONDS_EACH seconds each, starting from tests/fuzz/corpus and the
# inputs found by earlier runs. On a crash, the fuzzer stops, saves the input in tests/fuzz/artifacts and prints a
# command that replays it. After fixing the bug, move the input to tests/fuzz/corpus.
set -euo pipefail
cd "$(dirname "$0")/.."

seconds="${SECONDS_EACH:-60}"
targets=("$@")
[ ${#targets[@]} -gt 0 ] || targets=(expression cron frames message batch row cluster_key certificate workflow body credential
  tracker_text host_workflow script_file job_log git_index delivery git_packets issue_links pod model_answer acp)
command -v cargo-fuzz >/dev/null || cargo install cargo-fuzz --locked
# Lets the stable compiler accept cargo-fuzz's nightly flags. Coverage needs no other nightly feature.
export RUSTC_BOOTSTRAP=1
fuzz() {
  case "$1" in
    workflow | body | credential | tracker_text | host_workflow) feature=node ;;
    script_file | job_log | git_index | delivery | git_packets | issue_links | pod | model_answer | acp) feature=outside ;;
    *) feature=cluster ;;
  esac
  cargo fuzz run --fuzz-dir tests/fuzz --sanitizer none --features "$feature" "$@"
}

for target in "${targets[@]}"; do
  found="tests/fuzz/target/corpus/$target"
  mkdir -p "$found"
  # Inputs of a few hundred bytes can reach every branch. An input that takes 10 s counts as a hang.
  fuzz "$target" "$found" "tests/fuzz/corpus/$target" -- -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 -max_len=4096 \
    -verbosity=0 -print_final_stats=1
  echo "fuzz: $target: no crash in $seconds s, $(ls "$found" | wc -l) inputs that added coverage"
done
