#!/usr/bin/env bash
# Usage: tools/with_docker.sh COMMAND...
# Runs COMMAND with a private Docker Engine, then removes the engine and its data. COMMAND finds the engine in
# DOCKER_HOST, and a minimal Debian image in ORC_TEST_IMAGE. The engine has its own network namespace, so it
# cannot change this machine's firewall or reach a registry. Published ports are in that namespace, ORC_TEST_NETWORK.
# If this machine cannot run an engine, COMMAND runs without one, and the tests with containers are skipped.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: $0 COMMAND..." >&2; exit 2; }
[ -z "${ORC_TEST_IMAGE:-}" ] || exec "$@"
PATH=$PATH:/usr/sbin:/sbin

if ! { [ "$(id -u)" = 0 ] && hash dockerd containerd docker debootstrap ip && unshare --net --mount --pid --fork true; } 2>/dev/null; then
  exec "$@"
fi

image=$("$(dirname "$0")/debian_root.sh")
folder=$(mktemp -d -t orc-docker-XXXXXX)
chmod 711 "$folder" # Tests run workers as an ordinary user in the group of the socket.
engine=

clean_up() {
  if [ -n "$engine" ]; then
    # Removing the containers first also removes their control groups.
    timeout 10 docker ps --all --quiet 2>/dev/null | timeout 60 xargs -r docker rm --force >/dev/null || true
    # The kernel ends all processes and mounts of the namespaces together with their first process.
    xargs -r -a "/proc/$engine/task/$engine/children" kill -s KILL 2>/dev/null || true
    wait "$engine" 2>/dev/null || true
  fi
  rm -rf --one-file-system "$folder"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

fail() {
  tail -n 20 "$folder/log" >&2 2>/dev/null || true
  echo "error: $1" >&2
  exit 1
}

unset DOCKER_CONTEXT DOCKER_TLS_VERIFY
export DOCKER_HOST="unix://$folder/socket" DOCKER_CONFIG="$folder/client" ORC_TEST_IMAGE=localhost/orc-test:latest
echo '{}' >"$folder/daemon.json"
# An empty /run keeps this engine apart from any other engine or containerd on this machine.
unshare --net --mount --pid --fork --kill-child --mount-proc \
  sh -ec 'mount -t tmpfs tmpfs /run; ip link set lo up; "$@" & wait' sh \
  dockerd --host "$DOCKER_HOST" --config-file "$folder/daemon.json" --data-root "$folder/data" \
  --exec-opt native.cgroupdriver=cgroupfs >"$folder/log" 2>&1 </dev/null &
engine=$!
export ORC_TEST_NETWORK=/proc/$engine/ns/net
deadline=$((SECONDS + 60))
until timeout 10 docker version >/dev/null 2>&1; do
  { kill -0 "$engine" 2>/dev/null && [ $SECONDS -lt $deadline ]; } || fail "dockerd did not start"
  sleep 0.2
done
docker import - "$ORC_TEST_IMAGE" <"$image" >/dev/null
"$@"
