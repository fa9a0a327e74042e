#!/usr/bin/env bash
# Cargo starts rustc through this script. It compiles `libc` among the first crates, so a missing compiler stops a
# build within seconds instead of minutes.
if [ "${CARGO_PKG_NAME:-}" = libc ] && [ "$(uname)" = Linux ]; then
  "$(dirname "$0")/compilers.sh" || exit
fi
exec "$@"
