#!/usr/bin/env bash
# Copies the source to FOLDER/source and applies the patches to the copy. With --check, only tests that they apply.
set -euo pipefail
cd "$(dirname "$0")/../.."
folder=${1:?usage: plant.sh FOLDER | --check}

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git ls-files -z --cached --others --exclude-standard | tar --create --null --ignore-failed-read --files-from=- | tar --extract -C "$copy"
for patch in tests/mutants/{bugs,git,laws}.patch; do
  if ! git -C "$copy" apply -C1 "$patch"; then
    echo "error: $patch does not apply, because the code around a planted bug has changed." >&2
    echo "docs/internals/testing.md, \"Planted bugs\", says how to update the patch." >&2
    exit 1
  fi
done
[ "$folder" != --check ] || exit 0

# Unchanged files keep their modification times, so that cargo does not compile them again.
mkdir -p "$folder/source"
cd "$folder/source"
find . -type f -print0 | while IFS= read -r -d '' file; do
  cmp --silent "$file" "$copy/$file" || rm "$file"
done
tar --create -C "$copy" . | tar --extract --skip-old-files --touch
