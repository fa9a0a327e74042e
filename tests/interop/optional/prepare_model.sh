#!/usr/bin/env bash
# Prints a folder with llama.cpp in `env`, and a small model in `model.gguf`. Both are downloaded once, outside the clone.
set -euo pipefail
cd "$(dirname "$0")/../../.."

folder="${ORC_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/orc-build}/small-model"
mkdir -p "$folder"
if [ ! -e "$folder/env/complete" ]; then
  hash micromamba 2>/dev/null || { echo "error: llama.cpp comes from conda-forge: install micromamba" >&2; exit 1; }
  rm -rf "$folder/env"
  micromamba create --yes --quiet --prefix "$folder/env" --override-channels --channel conda-forge 'llama.cpp=9222=cpu*' >&2
  touch "$folder/env/complete"
fi
if [ ! -e "$folder/model.gguf" ]; then
  bin=$(ORC_REQUIREMENTS=tests/interop/optional/requirements.txt tools/python_env.sh)
  HF_HUB_DISABLE_TELEMETRY=1 "$bin/python" tests/interop/optional/to_gguf.py "$folder/model.gguf" >&2
fi
echo "$folder"
