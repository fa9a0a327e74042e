#!/usr/bin/env bash
# Usage: tools/in_copy.sh FOLDER COMMAND...
# Runs COMMAND in a copy of the source whose builds share their build folder with this checkout.
# Cargo names a crate's output by its version and its path within the workspace, so it would mistake the crates of the
# copy for those of the checkout. The path of this wrapper becomes part of those names, but not of any dependency's.
set -euo pipefail
cd "${1:?usage: $0 FOLDER COMMAND...}"
RUSTC_WORKSPACE_WRAPPER=$PWD/tools/rustc_wrapper.sh exec "${@:2}"
