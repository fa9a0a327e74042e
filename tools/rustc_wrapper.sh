#!/usr/bin/env bash
# Cargo starts rustc through this script. docs/internals/decisions/046 has the measurements behind its settings.
[[ $OSTYPE = linux* ]] || exec "$@"

# `libc` is among the first crates, so a missing compiler stops a build within seconds instead of minutes.
[ "${CARGO_PKG_NAME:-}" != libc ] || "$(dirname "$0")/compilers.sh" || exit

# With huge pages, the compiler's jemalloc causes far fewer page faults.
if [ -e /sys/kernel/mm/transparent_hugepage/enabled ]; then
  export MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always,dirty_decay_ms:-1}
fi

command=("$@")
out_dir='' suffix='' incremental_at='' is_program='' is_optimized=''
for ((at = 1; at < $#; at++)); do
  case "${command[at - 1]} ${command[at]}" in
    '--out-dir '*) out_dir=${command[at]} ;;
    '-C extra-filename='*) suffix=${command[at]#*=} ;;
    '-C incremental='*) incremental_at=$at ;;
    '-C opt-level='[!0]) is_optimized=1 ;;
    '--crate-type bin' | *' --test') is_program=1 ;;
  esac
done

# The incremental cache is costly to fill, so a crate gets one only when it is compiled for the second time.
if [ -n "$incremental_at" ] && [ ! -e "$out_dir/$CARGO_CRATE_NAME$suffix.d" ]; then
  unset 'command[incremental_at - 1]' 'command[incremental_at]'
fi

# At a random address, an unoptimized program spends most of its start on relocations.
if [ -n "$out_dir" ] && [ -n "$is_program" ] && [ -z "$is_optimized" ]; then
  command+=(-C relocation-model=static)
fi
exec "${command[@]}"
