#!/usr/bin/env bash
# Usage: tests/release/build_previous.sh FOLDER
# Builds the newest release of tests/interfaces/release.py once.
# FOLDER gets its source, its programs and tests in `bin`, and its .deb in `dist`.
set -euo pipefail
folder=$(realpath -m "${1:?usage: $0 FOLDER}")
cd "$(dirname "$0")/../.."
read -r version commit < <(sed -n 's/^ *"\([0-9.]*\)": "\(.*\)",/\1 \2/p' tests/interfaces/release.py | tail -n 1)
in_copy=$PWD/tools/in_copy.sh
corrections=$PWD/tests/release/corrections.patch
[ ! "$folder/$commit" -nt "$corrections" ] || exit 0

rm -rf "$folder"/{source,bin,dist}
mkdir -p "$folder"/{source,bin}
git archive "$commit" | tar --extract --touch -C "$folder/source"

# With the build settings of this checkout, the release reuses its RocksDB and its compiled dependencies.
cp --parents .cargo/config.toml raft/build.rs tools/{compilers,rocksdb,rustc_wrapper}.sh "$folder/source"
sed -i '/^\[profile/,$d' "$folder/source/Cargo.toml"
sed -n '/^\[profile/,$p' Cargo.toml >>"$folder/source/Cargo.toml"
CARGO_BUILD_BUILD_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_BUILD_BUILD_DIR CARGO_TARGET_DIR=$folder/target CARGO_INCREMENTAL=0
cd "$folder/source"

# These tests then take their nodes from ORC_BIN, and their workers and commands from the release.
sed -i 's/env!("CARGO_BIN_EXE_orc")/std::env::var("ORC_BIN").unwrap()/' node/tests/gateway/node.rs
# The manual runs ORC_BIN, which prints another version.
sed -i "s/orc $version /orc … /" docs/start.md
if grep --quiet '^@@' "$corrections"; then patch --quiet --strip=1 <"$corrections"; fi
"$in_copy" . cargo quick-test --locked --test gateway --test nodes --no-run \
  --message-format json-render-diagnostics | grep -oP '"executable":"\K[^"]+' |
  while read -r program; do
    cp "$program" "$folder/bin/$(basename "$program" | sed -E 's/-[0-9a-f]{16}$//')"
  done
ORC_BIN=$folder/bin/orc DPKG_DEB_COMPRESSOR_TYPE=none deploy/packaging/build.sh "$folder/dist" deb
touch "$folder/$commit"
