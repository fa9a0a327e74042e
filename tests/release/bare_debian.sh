#!/usr/bin/env bash
# Runs `make demo` and `make test` for the current commit on a new Debian that has only Rust and the README's packages.
# An ordinary user runs them in a chroot, where the kernel forbids user namespaces. This script needs root.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ "$(id -u)" = 0 ] || { echo "error: building a Debian needs root: run this script with sudo" >&2; exit 1; }

read -ra packages < <(grep -oP '`sudo apt-get install \K[^`]+' README.md)
image=$(tools/debian_root.sh "${packages[@]}")
root=$(mktemp -d -t orc-bare-XXXXXX)
trap 'rm -rf --one-file-system "$root"' EXIT
tar -xf "$image" -C "$root"
# The downloads of crates and Python packages need this machine's resolver and authorities.
cp --parents --dereference /etc/{hosts,resolv.conf,ssl/certs/ca-certificates.crt} "$root"
chroot "$root" useradd --create-home user
git clone --quiet --no-hardlinks . "$root/home/user/orc"
chroot "$root" chown -R user: /home/user
mkdir "$root/opt/rust"

# shellcheck disable=SC2016 # The inner shell expands its arguments.
unshare --mount --pid --fork --kill-child bash -euc '
  mount --bind "$1" "$1"
  mount --bind -o ro "$2" "$1/opt/rust"
  mount -t proc proc "$1/proc"
  for folder in dev sys; do mount --rbind /$folder "$1/$folder"; done
  ulimit -S -n 1024
  chroot --userspec user:user "$1" env -i -C /home/user/orc HOME=/home/user LANG=C.UTF-8 PATH=/opt/rust/bin:/usr/bin:/bin \
    PIP_CERT=/etc/ssl/certs/ca-certificates.crt bash -c "! unshare --user true 2>/dev/null && time make demo && time make test"
' bash "$root" "$(rustc --print sysroot)"
