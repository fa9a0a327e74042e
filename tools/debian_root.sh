#!/usr/bin/env bash
# Usage: tools/debian_root.sh [PACKAGE...]
# Prints the path of a tar file with a minimal Debian and these packages. debootstrap builds the file once, from
# this machine's apt source. Needs root.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
fail() { echo "error: $1" >&2; exit 1; }

cache="${ORC_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/orc-build}"
suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
packages=$(IFS=,; echo "$*")
image="$cache/image-$suite-$(uname -m)${packages:+-$packages}.tar"

if [ ! -f "$image" ]; then
  command -v debootstrap >/dev/null || fail "debootstrap is missing: apt-get install debootstrap"
  # shellcheck disable=SC2016 # apt replaces the field.
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $suite" "Component: main" | sed -n 1p)
  [ -n "$mirror" ] || fail "apt has no source for $suite, so the image cannot be built"
  echo "building $image once, which takes a minute or two" >&2
  folder=$(mktemp -d -t orc-debian-XXXXXX)
  trap 'rm -rf --one-file-system "$folder"' EXIT
  unshare --mount debootstrap --variant=minbase ${packages:+"--include=$packages"} "$suite" "$folder/system" "$mirror" \
    >"$folder/log" 2>&1 || { tail -n 20 "$folder/log" >&2; fail "debootstrap failed"; }
  # The image may be handed on, so it must not name this machine, its resolver or its mirror.
  for file in hostname resolv.conf apt/sources.list; do : >"$folder/system/etc/$file"; done
  rm -f "$folder"/system/var/log/bootstrap.log
  mkdir -p "$cache"
  tar -C "$folder/system" --numeric-owner --exclude=./var/{cache/apt,lib/apt/lists}/* --exclude=./usr/share/{doc,locale,man}/* \
    -cf "$image.$$" .
  mv "$image.$$" "$image"
fi
echo "$image"
