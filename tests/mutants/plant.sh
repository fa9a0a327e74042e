#!/usr/bin/env bash
# Copies the source to FOLDER/source and applies bugs.patch to the copy. With --check, only tests that the patch applies.
set -euo pipefail
cd "$(dirname "$0")/../.."
folder=${1:?usage: plant.sh FOLDER | --check}

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git ls-files -z --cached --others --exclude-standard | tar --create --null --ignore-failed-read --files-from=- | tar --extract -C "$copy"
if ! git -C "$copy" apply -C1 tests/mutants/bugs.patch; then
  echo "error: tests/mutants/bugs.patch does not apply, because the code around a planted bug has changed." >&2
  echo "docs/internals/testing.md, \"Planted bugs\", says how to update the patch." >&2
  exit 1
fi
[ "$folder" != --check ] || exit 0

# Unchanged files keep their modification times, so that cargo does not compile them again.
mkdir -p "$folder/source"
cd "$folder/source"
find . -type f -print0 | while IFS= read -r -d '' file; do
  cmp --silent "$file" "$copy/$file" || rm "$file"
done
tar --create -C "$copy" . | tar --extract --skip-old-files --touch
