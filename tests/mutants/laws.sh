#!/usr/bin/env bash
# Activates each bug of laws.patch in turn, and expects generated workflow files to break the law in its name.
# The arguments are the command that runs the patched test `laws`.
set -euo pipefail

mapfile -t bugs < <(grep --only-matching 'law[0-9][0-9]*_[a-z_]*' "$(dirname "$0")/laws.patch" | sort --unique)
for bug in "${bugs[@]}"; do
  law=${bug%%_*} && law=${law#law}
  test=generated_files heading="^BROKEN.*law $law"
  if ((law == 13)); then test=generated_signals heading="law 13: "; fi
  for from in $(seq 0 200 2400); do
    report=$(LAWS_BUG=$bug LAWS_FROM=$from LAWS_FILES=200 LAWS_SHRUNK=1 "$@" "$test") && continue
    echo "== $bug"
    grep --after-context=4 "$heading" <<<"$report" && continue 2
  done
  echo "error: no generated file reveals $bug" >&2
  exit 1
done
