#!/usr/bin/env bash
# Usage: tools/compilers.sh [--install]
# Checks that the compilers of a build are present. With --install, root installs missing Debian packages.
set -euo pipefail
fail() { echo "error: $*" >&2; exit 1; }

command -v "${CARGO:-cargo}" >/dev/null || fail "cargo is missing. Install Rust 1.100 or newer, for example with rustup"

found() { for pattern; do compgen -G "$pattern" >/dev/null && return; done; }
has_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] || {
    found /usr/{lib,lib64,lib/llvm-'*'/lib}/'libclang.so*' '/usr/lib/*/libclang-[0-9]*.so*' &&
      found /usr/{lib,lib64,lib/llvm-'*'/lib}/'clang/*/include/stddef.h'
  }
}

# RocksDB is written in C++, and bindgen reads its header with libclang.
missing=()
command -v g++ >/dev/null || missing+=(g++)
has_libclang || missing+=(libclang-dev)
[ ${#missing[@]} -gt 0 ] || exit 0

install=(apt-get install -y --no-install-recommends "${missing[@]}")
lacks="the build needs ${missing[*]}"
command -v apt-get >/dev/null || fail "$lacks. Install your distribution's packages. LIBCLANG_PATH names a libclang elsewhere"
[ "$(id -u)" = 0 ] || fail "$lacks. Run once: sudo ${install[*]}"
[ "${1:-}" = --install ] || fail "$lacks. Run once: make setup"
echo "installing ${missing[*]}" >&2
log=$({ apt-get update -qq && DEBIAN_FRONTEND=noninteractive "${install[@]}"; } 2>&1) ||
  fail "could not install ${missing[*]}:"$'\n'"$log"
