"""Clean Debian systems with systemd, as containers, and a way to follow a section of the manual on them."""

import os
import re
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Protocol

import processes
from pages import ROOT, read_page

PACKAGES = Path(os.environ["ORC_PACKAGES"])
IMAGE, NETWORK = "localhost/orc-systemd:latest", "machines"
TIMEOUT_SECONDS = 180
DEBOOTSTRAP_TIMEOUT_SECONDS = 600
until = partial(processes.until, within=TIMEOUT_SECONDS, every=0.3)
# systemd needs a writable hierarchy of control groups. The container has its own namespace of them.
BOOT = """
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mount -o remount,rw /sys/fs/cgroup
else
  mount -o remount,bind,rw /sys/fs/cgroup/systemd
fi
mount --make-rshared /
exec /lib/systemd/systemd --unit=basic.target
"""


class Shell(Protocol):
    def run(self, command: str) -> str: ...


class Machine:
    """A booted system at 10.0.0.`number`. Root's home holds the packages."""

    def __init__(self, number: int, image: str = IMAGE, options: Sequence[str] = ()) -> None:
        self.address = f"10.0.0.{number}"
        self.id = execute(
            *["docker", "run", "--detach", "--network", NETWORK, "--ip", self.address, "--env", "container=docker"],
            *["--cgroupns", "private", "--cap-add", "SYS_ADMIN", "--security-opt", "apparmor=unconfined"],
            *["--tmpfs", "/run:exec", "--workdir", "/root", "--volume", f"{PACKAGES}:/packages:ro"],
            *[*options, image, "sh", "-ec", BOOT],
        ).strip()

    def boot(self) -> None:
        until("systemd runs", lambda: self.succeeds("systemctl is-active basic.target"))
        self.run("ln -s /packages/* .")

    def run(self, command: str) -> str:
        done = self.attempt(command)
        if done.returncode != 0:
            journal = self.attempt("journalctl --no-pager --lines 30").stdout
            raise AssertionError(f"`{command}` exited with {done.returncode}:\n{done.stdout}\n{journal}")
        return done.stdout

    def write(self, path: str, text: str) -> None:
        self.run(f"cat > {path} <<'END'\n{text}\nEND")

    def succeeds(self, command: str) -> bool:
        return self.attempt(command).returncode == 0

    def attempt(self, command: str) -> subprocess.CompletedProcess[str]:
        return capture(*self.wrap(command))

    def wrap(self, command: str) -> list[str]:
        return ["docker", "exec", self.id, "bash", "-c", command]

    def unit(self, name: str, unit: str = "orc") -> str:
        """Reads a property of a unit."""
        return self.run(f"systemctl show --value --property {name} {unit}").strip()

    def remove(self) -> None:
        execute("docker", "rm", "--force", "--volumes", self.id)


class Folder:
    """Stands in for a machine. All folders share one engine, so their addresses become those of loopback."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def run(self, command: str) -> str:
        if capture("docker", "compose", "version").returncode != 0:
            command = command.replace("docker compose", "docker-compose")
        script = f"cd {shlex.quote(str(self.path))} && {command.replace('10.0.0.', '127.0.0.')}"
        return execute("bash", "-c", script)


def build_image(name: str, *packages: str) -> None:
    execute("docker", "import", debian_root("ca-certificates", "tzdata", "systemd", "systemd-sysv", *packages), name)


def debian_root(*packages: str) -> str:
    build = [f"{ROOT}/tools/debian_root.sh", *packages]
    return subprocess.check_output(build, text=True, timeout=DEBOOTSTRAP_TIMEOUT_SECONDS).strip()


def follow(page: str, heading: str, shells: Mapping[str, Shell], part: slice = slice(None)) -> str:
    """Runs the commands of a section, each in the shell that its prompt names. Returns the last output."""
    name = f"docs/operations/{page}.md"
    lines = (ROOT / name).read_text().splitlines()
    start = lines.index(heading) + 1
    end = next((index for index in range(start, len(lines)) if lines[index].startswith("#")), len(lines))
    examples = [example for example in read_page(name).examples if start < example.line <= end][part]
    assert examples, f"{name} has no commands under {heading}"
    invitation = output = ""
    for example in examples:
        prompt = lines[example.line - 1].partition("$")[0]
        output = shells[prompt].run(for_this_architecture(example.text).replace("orcj_…", invitation))
        shown = ".*".join(map(re.escape, example.shown_output.split("…")))
        assert re.search(shown, output), f"`{example.text}` printed:\n{output}"
        if found := re.search(r"orcj_[\w-]+", output):
            invitation = found[0]
    return output


def for_this_architecture(command: str) -> str:
    debian = execute("dpkg", "--print-architecture").strip()
    return command.replace("_amd64.", f"_{debian}.").replace("-x86_64.", f"-{os.uname().machine}.")


def execute(*command: str) -> str:
    done = capture(*command)
    assert done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}"
    return done.stdout


def capture(*command: str) -> subprocess.CompletedProcess[str]:
    pipe, merged = subprocess.PIPE, subprocess.STDOUT
    return subprocess.run(command, stdout=pipe, stderr=merged, text=True, timeout=TIMEOUT_SECONDS, check=False)
