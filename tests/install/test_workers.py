"""The workers of the image and of the Debian package run the CI of a repository."""

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from first_commit import PLAIN, check_commit, commit_command
from systems import PACKAGES, Folder, Machine, capture, execute, follow, until

ORC = "orc --local /var/lib/orc"
CONFINED = {"sandbox": True, "run": "test $PWD = /workspace && sh test.sh"}


@pytest.mark.package("*-image-*.tar.gz")
@pytest.mark.parametrize(
    ("name", "heading", "step"),
    [("worker", "## Workers", PLAIN), ("agents", "### Agents and sandboxes", CONFINED)],
    ids=["plain", "sandbox"],
)
def test_a_worker_of_the_image_checks_out_and_tests_a_commit(
    name: str, heading: str, step: object, tmp_path: Path
) -> None:
    host, orc = Folder(tmp_path), "docker exec node orc --local data"
    image = follow("docker", "# Docker", {"": Folder(PACKAGES)}, slice(1)).split()[-1]
    server = "exec orc server --node-id 1 --data-dir data --bootstrap --access on --listen $(hostname -i):7420"
    try:
        execute("docker", "run", "--detach", "--name", "node", "--read-only", "--entrypoint=sh", image, "-c", server)
        until("the node is ready", lambda: capture("docker", "exec", "node", "orc-healthcheck").returncode == 0)
        host.run(f"{orc} token create {name} --role worker --export > {name}.env")
        follow("docker", heading, {"": host}, slice(-1, None))
        commit = host.run(f"docker exec node {commit_command(step)}")
        check_commit(host.run, orc, commit)
    finally:
        print(capture("docker", "logs", name).stdout)
        capture("docker", "rm", "--force", "--volumes", "node", name)


@pytest.fixture
def machine(debian: None) -> Iterator[Machine]:
    """A machine with a node and a worker, on which bubblewrap can run."""
    machine = Machine(1, options=["--security-opt", "seccomp=unconfined"])
    try:
        machine.boot()
        # A user namespace can mount /proc only if a whole one is visible.
        machine.run("mkdir /run/proc && mount -t proc proc /run/proc")
        # Bubblewrap sets a limit of its own namespace here.
        machine.run("mount --bind /run/proc/sys/user /proc/sys/user")
        follow("install", "## Debian package", {"": machine})
        follow("install", "## One machine", {"": machine}, slice(4))
        yield machine
    finally:
        machine.remove()


@pytest.mark.package("*.deb")
def test_the_unit_tests_a_commit_in_a_sandbox_and_survives_a_full_disk(machine: Machine) -> None:
    machine.run("test -s /usr/share/orc/apparmor/orc-worker && test -s /usr/share/orc/apparmor.conf")
    follow("install", "## Agents and sandboxes", {"": machine})
    check_commit(machine.run, ORC, machine.run(f"cd / && runuser -u orc -- {commit_command(CONFINED)}"))
    assert worker_arguments(machine) == ["--drain-timeout", "15m"]
    assert machine.unit("TimeoutStopUSec", "orc-worker") == "16min"
    group = machine.unit("ControlGroup", "orc-worker")
    machine.run(f"cd /sys/fs/cgroup/systemd || cd /sys/fs/cgroup; runuser -u orc-worker -- mkdir .{group}/sandbox")

    options = ["--workspaces", "/mnt", "--drain-timeout=1h"]
    machine.run(f"echo set -- {shlex.join(options)} >> /etc/orc/worker.env && systemctl stop orc-worker")
    machine.run("mount -t tmpfs -o size=4k,nr_inodes=1 full /mnt && systemctl start orc-worker")
    until("the worker finds the disk full", lambda: machine.succeeds("journalctl -u orc-worker | grep 'No space'"))
    machine.run("mount -o remount,size=20g,nr_inodes=1m /mnt")
    machine.run(f"{ORC} repo run shop --ref main --watch --timeout 1m")
    assert worker_arguments(machine) == options


def worker_arguments(machine: Machine) -> list[str]:
    return machine.run(f"cat /proc/{machine.unit('MainPID', 'orc-worker')}/cmdline").split("\0")[2:-1]
