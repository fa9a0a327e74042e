#!/usr/bin/env bash
# Checks the subjects of the latest COUNT commits. A subject has at most 72 characters, starts with a capital
# letter and does not end with a full stop.
set -euo pipefail
cd "$(dirname "$0")/.."
wrong=$(git log --no-merges --format='%h %s' -n "${1:-50}" \
  | awk '{ subject = substr($0, index($0, " ") + 1) } length(subject) > 72 || subject !~ /^[A-Z]/ || subject ~ /\.$/')
[ -z "$wrong" ] || { printf 'error: these subjects break the rules of CONTRIBUTING.md:\n%s\n' "$wrong" >&2; exit 1; }
