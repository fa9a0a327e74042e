#!/usr/bin/env bash
# Usage: tools/rocksdb.sh [quick | optimized]
# Prints the folder of a static RocksDB library, which is prepared once and cached outside the clone.
#   quick       any cached library, or else conda-forge's, or else one that is compiled without optimization (default)
#   optimized   the library of packages and benchmarks, which is compiled here
# docs/internals/decisions/002 explains the design.
set -euo pipefail
cd "$(dirname "$0")/.."
exec 3>&1 >&2 # Only the folder goes to standard output.

kind=${1:-quick}
[[ $kind =~ ^(quick|optimized)$ ]] || { echo "usage: $0 [quick | optimized]"; exit 2; }
# For example 0.19.0+11.8.1: the versions of the bindings and of RocksDB.
crate_version=$(sed -n '/^name = "librocksdb-sys"/{n;s/.*"\(.*\)".*/\1/p}' Cargo.lock)
version=${crate_version#*+}
cache=$(realpath -m "${ORC_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/orc-build}/rocksdb-$version-$(uname -m)")

flags=(-std=c++20 -fPIC -w -include cstdint -DNDEBUG -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX
  -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_{SCHED_GETCPU,AUXV_GETAUXVAL,FALLOCATE,RANGESYNC}_PRESENT)
flags+=(-ffunction-sections -fdata-sections) # The linker can then drop the features that orc does not use.
case $(uname -m) in # hardware CRC32C
  x86_64) flags+=(-march=x86-64-v2) ;;
  aarch64) flags+=(-march=armv8-a+crc+crypto) ;;
esac
# The compiler otherwise spends a fifth of its time on collecting its garbage.
collect_rarely=(--param ggc-min-heapsize=1000000)

main() {
  tools/compilers.sh
  local key
  key=$(echo "$crate_version ${flags[*]} $(g++ -dumpversion)" | sha256sum | cut -c 1-12)
  local prebuilt=$cache/prebuilt-$key unoptimized=$cache/unoptimized-$key optimized=$cache/optimized-$key
  mkdir -p "$cache"
  exec 9>"$cache/$kind.lock"
  flock --nonblock 9 || { echo "waiting for another build to prepare RocksDB" && flock 9; }
  exit_if_complete "$optimized"
  [ "$kind" = optimized ] || exit_if_complete "$prebuilt" "$unoptimized"

  find_sources
  if [ "$kind" = optimized ]; then
    echo "compiling the optimized RocksDB $version once; about 6 minutes on two cores"
    compile_rocksdb "$optimized" -O2 8
  elif ! install_prebuilt "$prebuilt"; then
    echo "compiling RocksDB $version once, without optimization; about 3 minutes on two cores"
    compile_rocksdb "$unoptimized" -O0 4
  fi
  exit_if_complete "$optimized" "$prebuilt" "$unoptimized"
}

exit_if_complete() {
  local folder
  for folder; do
    [ ! -e "$folder/complete" ] || { echo "$folder" >&3 && exit 0; }
  done
}

find_sources() {
  local packages
  packages=$("${CARGO:-cargo}" metadata --quiet --format-version 1 --locked --filter-platform host-tuple)
  sys=$(grep -oP '"manifest_path":"\K[^"]*/librocksdb-sys[^/"]*' <<<"$packages")
  lz4=$(grep -oP '"manifest_path":"\K[^"]*/lz4-sys[^/"]*' <<<"$packages")/liblz4/lib
}

install_prebuilt() {
  local folder=$1 tool
  tool=$(type -P micromamba mamba conda "${MAMBA_EXE:-}" "${CONDA_EXE:-}" | sed -n 1p)
  [ -n "$tool" ] || return
  echo "installing RocksDB $version from conda-forge with ${tool##*/}"
  enter_work_folder "$folder" || return
  # This RocksDB needs a recent C++ library, and refers to kinds of compression that orc does not use.
  # conda-forge has no static Snappy, and the one in the crate lacks an overload.
  printf '%s\n' '#include "snappy/snappy.cc"' '#include "snappy/snappy-sinksource.cc"' \
    'namespace snappy { size_t Compress(Source *from, Sink *to) { return Compress(from, to, {}); } }' >snappy.cc
  {
    timeout --foreground 5m "$tool" create --yes --quiet --prefix "$PWD/env" --override-channels --channel conda-forge \
      "rocksdb=$version=*_default" zstd-static zlib "libstdcxx-devel_linux-$(uname -m | sed s/x86_//)=14" &&
      cp env/lib/lib{zstd,z}.a env/lib/gcc/*/*/libstdc++.a "$folder" &&
      cp env/lib/librocksdb.a "$folder/libprebuilt.a" &&
      archive "$folder/libcompression.a" -O0 snappy.cc &&
      echo 'GROUP(libprebuilt.a libcompression.a libzstd.a libz.a libstdc++.a)' >"$folder/librocksdb.a" &&
      finish "$folder"
  } </dev/null >"$folder/log" 2>&1 && return
  echo "warning: the prebuilt RocksDB cannot be used; $folder/log has the cause"
  return 1
}

# A few large translation units parse the headers a few times, instead of once for each of 343 files.
compile_rocksdb() {
  local folder=$1 level=$2 units=$3 list
  enter_work_folder "$folder"
  grep -v '^util/build_version.cc$' "$sys/rocksdb_lib_sources.txt" | grep . >sources
  split -n "l/$units" -d --additional-suffix=.list sources unit-
  for list in unit-*.list; do sed 's|.*|#include "&"|' "$list" >"${list%.list}.cc"; done
  archive "$folder/librocksdb.a" "$level" unit-*.cc "$sys/build_version.cc"
  finish "$folder"
}

enter_work_folder() { rm -rf "$1" && mkdir -p "$1/scratch" && cd "$1/scratch"; }

# archive FILE LEVEL SOURCE...: compiles the sources and LZ4. The GNU linker needs this copy of LZ4, because it reads
# each archive once, and has passed the crate `lz4-sys` when it reaches RocksDB.
archive() {
  printf '%s\0' "${@:3}" "$lz4"/lz4{,hc}.c |
    xargs -0 -n 1 -P "$(nproc)" g++ "$2" "${flags[@]}" "${collect_rarely[@]}" -I"$sys"/{rocksdb/include,rocksdb,} -I"$lz4" -c &&
    ar crs "$1" ./*.o
}

# Marks the folder as complete if a program can link and run its library. Cargo watches the mark, and would compile
# again if the mark were newer than the start of the build.
finish() {
  echo 'void *rocksdb_options_create(void); int main(void) { return !rocksdb_options_create(); }' |
    gcc -x c - -L"$1" -lrocksdb -lstdc++ -lm -pthread -ldl -o probe && ./probe &&
    cd "$1" && rm -rf scratch && touch --date=2000-01-01 complete
}

main
