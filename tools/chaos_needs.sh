#!/usr/bin/env bash
# Checks that `make chaos` can run. It needs root and the tools for namespaces, loop devices and faults.
set -euo pipefail
[ "$(id -u)" = 0 ] || { echo "error: fault injection needs root to mount disks and cut network links" >&2; exit 1; }
packages=()
command -v iptables >/dev/null || packages+=(iptables)
command -v ip >/dev/null && command -v tc >/dev/null || packages+=(iproute2)
command -v xfs_io >/dev/null && command -v mkfs.xfs >/dev/null || packages+=(xfsprogs)
command -v mkfs.ext4 >/dev/null || packages+=(e2fsprogs)
command -v strace >/dev/null || packages+=(strace)
command -v faketime >/dev/null || packages+=(faketime)
if [ ${#packages[@]} -gt 0 ]; then
  echo "error: programs are missing. Install them with: apt-get install -y --no-install-recommends ${packages[*]}" >&2
  exit 1
fi
