#!/usr/bin/env bash
# Usage: docker/image.sh PROGRAM TAG
# Builds the image from a program that was compiled on this machine. If no registry is reachable, debootstrap
# builds the base image.
set -euo pipefail
[ $# = 2 ] || { echo "usage: $0 PROGRAM TAG" >&2; exit 2; }
here=$(dirname "$0")
docker version >/dev/null 2>&1 || { echo "error: cannot reach Docker Engine. Start it, or run as root" >&2; exit 1; }

# The base must have the C library that the program was linked with.
suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
grep -qx ID=debian /etc/os-release || suite=stable
base=${ORC_BASE_IMAGE:-debian:$suite-slim}
if ! docker image inspect "$base" >/dev/null 2>&1; then
  if [ -n "${ORC_BASE_IMAGE:-}" ]; then
    docker pull --quiet "$base" >/dev/null
  # The engine of tools/with_docker.sh has no network.
  elif [ -n "${ORC_TEST_IMAGE:-}" ] || ! docker pull --quiet "$base" >/dev/null 2>&1; then
    base=orc-base:$suite
    read -ra packages < <(sed -n 's/^ARG PACKAGES="\(.*\)"/\1/p' "$here/Dockerfile.host")
    root=$("$here/../tools/debian_root.sh" "${packages[@]}")
    docker import - "$base" <"$root" >/dev/null
  fi
fi

context=$(mktemp -d -t orc-image-XXXXXX)
trap 'rm -rf "$context"' EXIT
install -m 755 "$here/healthcheck.sh" "$context"
strip --strip-debug "$1" -o "$context/orc"
docker build --quiet -f "$here/Dockerfile.host" --build-arg "RUNTIME_IMAGE=$base" -t "$2" "$context" >/dev/null
docker run --rm --network none "$2" version >/dev/null ||
  { echo "error: the program does not run on $base. Name a newer base in ORC_BASE_IMAGE" >&2; exit 1; }
