"""The packaged worker with each container engine. The engine runs inside the machine."""

import os
import shlex

import pytest

from systems import Machine, build_image, debian_root, execute, follow, until

pytestmark = [
    pytest.mark.package("*.deb"),
    pytest.mark.skipif(not os.environ.get("ENGINES"), reason="ENGINES is not set"),
]
IMAGE = "localhost/orc-engines:latest"
NESTING = ["--cap-add", "NET_ADMIN", "--security-opt", "seccomp=unconfined", "--security-opt", "systempaths=unconfined"]
NESTING += ["--device", "/dev/net/tun", "--volume", "/var/lib/orc-worker"]
# These settings suit an engine inside a container.
PREPARE = """set -e
for group in /sys/fs/cgroup/*/tasks; do [ ! -e $group ] || mount -o remount,bind,rw ${group%/*}; done
mkdir -p /etc/docker && chmod 666 /dev/net/tun
echo '{"storage-driver": "vfs", "bridge": "none", "iptables": false, "ip-forward": false}' > /etc/docker/daemon.json
printf '[engine]\nruntime = "runc"\n' > /etc/containers/containers.conf
printf '[storage]\ndriver = "overlay"\n' > /etc/containers/storage.conf
"""
CLIENTS = {"Docker": "docker", "Podman": "cd / && runuser -u orc-worker -- env XDG_RUNTIME_DIR=/run/orc-worker podman"}
RUN = "orc --local /var/lib/orc run - --watch --timeout 2m"
SECRET = "hush-8812734"
WORKFLOW = """
name: Contained
workspace: true
defaults: { retry: 1, image: localhost/base }
steps:
  - run: test ! -e /usr/bin/orc && whoami > note
  - { image: { name: localhost/base, user: "1001" }, run: 'cat note && echo "user=$(id -u)" >> $ORC_OUTPUT' }
"""
SERVED = """
name: Served
secrets: [KEY]
workspace: true
defaults: { retry: 1, image: localhost/base }
steps:
  - services: { db: { image: localhost/healthy, command: [sleep, "300"], env: { KEY: "${{ secrets.KEY }}" } } }
    env: { KEY: "${{ secrets.KEY }}", EMPTY: "" }
    run: getent hosts db && echo "EXPORTED=$KEY" >> $ORC_ENV
  - run: test -n "$EXPORTED" && mkdir "$EXPORTED"
  - shell: env INNER=${{ secrets.KEY }} sh -e {0}
    workdir: ${{ secrets.KEY }}
    with: { args: [plain, "", "a=${{ secrets.KEY }}"] }
    run: |
      test "$INNER $PWD $*" = "$EXPORTED /workspace/$EXPORTED plain  a=$EXPORTED"
      ! env | grep ORC_HIDDEN
  - { id: mask, run: 'echo ::add-mask::hush-masked; echo key=hush-masked >> $ORC_OUTPUT' }
  - services:
      db: &masked
        image: localhost/base
        command: [sh, -c, 'touch "/$$-$0"; sleep 300', "${{ steps.mask.outputs.key }}"]
        ready: ls /1-*masked
    run: getent hosts db
  - { services: { db: *masked }, steps: [{ run: getent hosts db }] }
"""


@pytest.fixture(scope="module")
def image(debian: None) -> str:
    build_image(IMAGE, "docker.io", "podman", "netavark", "uidmap", "slirp4netns", "aardvark-dns")
    return IMAGE


@pytest.mark.parametrize("engine", CLIENTS)
def test_the_drop_in_lets_the_worker_run_containers(image, engine, request):
    machine = Machine(1, image, NESTING)
    request.addfinalizer(machine.remove)
    machine.boot()
    machine.run(PREPARE)
    for heading in ("## Debian package", "## One machine", f"### {engine}"):
        follow("install", heading, {"": machine})
    execute("docker", "cp", debian_root(), f"{machine.id}:/base.tar")
    machine.run(f"{CLIENTS[engine]} import /base.tar localhost/base")
    assert "user=1001" in machine.run(f"echo {shlex.quote(WORKFLOW)} | {RUN}")
    check_killed_unit(machine, CLIENTS[engine])
    if engine == "Podman":
        check_short_name(machine)
        check_service(machine, CLIENTS[engine])
        check_no_secret_stays(machine, CLIENTS[engine])
    assert not machine.run("find /var/cache/orc-worker -maxdepth 1 -type f")


def check_killed_unit(machine: Machine, client: str) -> None:
    """The watchdogs die with the unit, so the next worker must remove the containers."""
    workflow = "{name: Killed, steps: [{retry: {limit: 1, maxLost: 0}, image: localhost/base, run: sleep 300}]}"
    machine.run(f"echo '{workflow}' | orc --local /var/lib/orc run -")
    until("the script runs", lambda: machine.run(f"{client} ps --quiet 2>/dev/null"))
    machine.run("systemctl kill --signal KILL orc-worker")
    started = "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID orc-worker)"
    until("systemd restarts the worker", lambda: machine.unit("NRestarts", "orc-worker") != "0")
    until("the worker connects", lambda: "Connected" in machine.run(started))
    assert not machine.run(f"{client} ps --all --quiet 2>/dev/null")


def check_service(machine: Machine, client: str) -> None:
    """A unit has no login session, in which podman would run its name server and the health checks."""
    machine.write("/srv/Dockerfile", "FROM localhost/base\nHEALTHCHECK CMD printenv KEY >/dev/null")
    machine.run(f"printf {SECRET} | orc --local /var/lib/orc secret set KEY")
    machine.run(f"{client} build --format docker --tag localhost/healthy /srv")
    machine.run(f"echo {shlex.quote(SERVED)} | {RUN}")


def check_no_secret_stays(machine: Machine, client: str) -> None:
    """Podman's database does not overwrite the configuration of a removed container."""
    until("the block's service is removed", lambda: not machine.run(f"{client} secret ls --quiet 2>/dev/null"))
    folders = "/var/lib/orc-worker/.local/share/containers /run/orc-worker"
    assert not machine.run(f"grep -rl --exclude-dir=overlay -e {SECRET} -e hush-masked {folders} || test $? = 1")


def check_short_name(machine: Machine) -> None:
    """Podman refuses a blocked registry before it connects, and names the image that it would have pulled."""
    machine.run("""printf '[[registry]]\nprefix = "*.io"\nblocked = true\n' > /etc/containers/registries.conf""")
    workflow = "{name: Short, steps: [{retry: 1, image: postgres, run: id}]}"
    error = machine.attempt(f"echo '{workflow}' | {RUN}").stdout
    assert "docker://postgres:latest" in error and "is blocked" in error, error
