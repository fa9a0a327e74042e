#!/bin/sh
# Instruments only the crates of the workspace, so that `make coverage` reuses the dependencies of `make test`.
# Counters in a memory-mapped file need the relocation.
exec "$@" -C instrument-coverage -C llvm-args=-runtime-counter-relocation
