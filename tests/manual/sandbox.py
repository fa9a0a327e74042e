"""The folder, ports, environment and processes in which the examples of one page run."""

import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from importlib.util import find_spec
from pathlib import Path
from typing import TypeVar

from needs import find_program, need_bubblewrap
from pages import ROOT, Failure, require

T = TypeVar("T")

TIMEOUT_SECONDS = float(os.environ.get("MANUAL_TIMEOUT", "120"))
POLL_SECONDS = 0.05
FIXTURES = Path(__file__).resolve().parent / "fixtures"
# By default, the PATH has only these, `orc` and `python3`, so a page cannot start a build, Docker or a real agent.
TOOLS = ["bash", "cat", "curl", "cut", "env", "git", "mkdir", "openssl", "sh", "sleep"]
MACHINE_COUNT = 4
PEER_PORT_OFFSET = 100
ADDRESS = re.compile(r"(?<=://)[^/\s\"',;]+|\b\d+\.\d+\.\d+\.\d+(?::\d+)?|\b[a-z][\w.-]*:\d{4,5}\b")

interrupted = threading.Event()


def eventually(check: Callable[[], T]) -> T:
    """Repeats `check` until it raises no `Failure`."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            return check()
        except Failure:
            if time.monotonic() > deadline or interrupted.wait(POLL_SECONDS):
                raise


class Process:
    """A shell command in its own session, with stdout and stderr in one file."""

    def __init__(self, command: str, folder: Path, environment: dict[str, str], log: Path) -> None:
        self.command = command
        self.log = log
        self.is_killed = False
        with log.open("ab") as file:
            self.child = subprocess.Popen(
                ["bash", "--norc", "-aeuo", "pipefail", "-c", command],
                cwd=folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )

    def output(self) -> str:
        return self.log.read_text(encoding="utf-8", errors="replace")

    def wait(self) -> int:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline and not interrupted.is_set():
            with suppress(subprocess.TimeoutExpired):
                return self.child.wait(POLL_SECONDS)
        raise Failure(f"`{self.command}` did not finish:\n{self.output()}")

    def stop(self) -> None:
        self.child.terminate()
        require(self.wait() == 0, f"`{self.command}` did not stop cleanly:\n{self.output()}")
        self.kill()

    def kill(self) -> None:
        """Kills the whole session, because nodes and scripts have their own process groups."""
        while not self.is_killed and (members := self.session_members()):
            for pid in members:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        self.is_killed = True
        self.child.wait()

    def session_members(self) -> list[int]:
        members = []
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with suppress(OSError):
                if os.getsid(pid) == self.child.pid and b") Z " not in Path(f"/proc/{pid}/stat").read_bytes():
                    members.append(pid)
        return members


class Sandbox:
    """Everything that a sandbox creates is released when `cleanup` closes."""

    def __init__(self, orc: Path, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.root = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="orc-manual-")))
        self.folder = self.root / "project"
        self.bin = self.root / "bin"
        self.program_folders = [self.root]
        self.process_count = 0
        self.port = reserve_ports(cleanup)
        # Maps the addresses on the pages to the reserved ones.
        self.addresses = {"127.0.0.1:7420": f"127.0.0.1:{self.port}"}
        self.addresses["127.0.0.1:7520"] = f"127.0.0.1:{self.port + PEER_PORT_OFFSET}"
        for index in range(MACHINE_COUNT):
            self.addresses[f"10.0.0.{index + 1}:7420"] = f"127.0.0.1:{self.port + index}"
            self.addresses[f"10.0.0.{index + 1}:7520"] = f"127.0.0.1:{self.port + index + PEER_PORT_OFFSET}"
        self.environment = {
            "PATH": str(self.bin),
            "HOME": str(self.root),
            "TMPDIR": str(self.root),
            "LANG": "C.UTF-8",
            "ORC_ADDR": f"http://127.0.0.1:{self.port}",
            # Neither a nearly full disk nor a stall of the test machine may change what the nodes report.
            "ORC_DISK_LOW_PERCENT": "0",
            "ORC_DISK_FULL_PERCENT": "0",
            "ORC_RAFT_ELECTION_MIN": "4s",
            "ORC_RAFT_ELECTION_MAX": "5s",
        }
        self.folder.mkdir()
        self.bin.mkdir()
        (self.bin / "orc").symlink_to(orc)
        # Through a symbolic link, Python would not find the packages of its virtual environment.
        (self.bin / "python3").write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} "$@"\n')
        (self.bin / "python3").chmod(0o755)
        self.allow(*TOOLS)
        # Makes an HTTP error fail the command.
        (self.root / ".curlrc").write_text("fail\nsilent\nshow-error\n")

    def allow(self, *programs: str) -> None:
        """Puts programs of this machine on the PATH."""
        for name in programs:
            (self.bin / name).symlink_to(find_program(name))

    def allow_confined_steps(self) -> None:
        """Confined steps cannot see `bin`, so they need the system's folder on the PATH."""
        need_bubblewrap()
        self.allow("bwrap")
        self.program_folders.append(Path("/usr/bin"))
        self.environment["PATH"] += ":/usr/bin"

    def provide_javascript_library(self) -> None:
        """Lets Node import the library by its name, without installing it."""
        self.allow("node")
        (self.folder / "node_modules").mkdir()
        (self.folder / "node_modules/orc-client").symlink_to(ROOT / "client/js")

    def provide_python_library(self) -> None:
        """Lets Python import the library by its name, without installing it."""
        for name in ("httpx", "websockets"):
            require(find_spec(name), f"{sys.executable} lacks `{name}`: run `pip install ./client/python` with it")
        self.environment["PYTHONPATH"] = str(ROOT / "client/python/src")

    def localize(self, text: str) -> str:
        """Replaces the addresses and system paths of a page. Refuses addresses that the sandbox does not own."""

        def local_address(match: re.Match[str]) -> str:
            address = self.addresses.get(match[0], match[0])
            require(address in self.addresses.values(), f"{address} is not a node or mock of this test")
            return address

        machine = re.search(r'listen[ ="]+10\.0\.0\.(\d)', text)
        folders = {
            "/var/lib/": f"{self.root}/machine-{machine[1] if machine else 1}/",
            "/etc/": f"{self.root}/etc/",
            "/home/ann/": f"{self.root}/",
        }
        text = re.sub(r"(?<![\w/])(?:" + "|".join(folders) + ")", lambda match: folders[match[0]], text)
        return ADDRESS.sub(local_address, text)

    def save(self, name: str, text: str) -> None:
        path = (self.folder / self.localize(name)).resolve()
        require(path.is_relative_to(self.root.resolve()), f"{name} is outside the sandbox")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(self.localize(text), encoding="utf-8")

    def save_program(self, name: str, script: str) -> None:
        self.save(name, f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def copy_examples(self) -> None:
        shutil.copytree(ROOT / "examples", self.folder / "examples")
        self.save("examples/parallel-ci.yaml", (ROOT / "examples/parallel-ci.yaml").read_text(encoding="utf-8"))

    def stub(self, *names: str) -> None:
        """Installs `fixtures/stub.sh` under each name: `./NAME` in the working folder, other names on the PATH."""
        for name in names:
            path = (self.folder if name.startswith("./") else self.bin) / name
            path.unlink(missing_ok=True)
            path.symlink_to(FIXTURES / "stub.sh")

    def spawn(self, command: str) -> Process:
        require(not interrupted.is_set(), "interrupted")
        for folder in self.environment["PATH"].split(":"):
            require(
                any(Path(folder).resolve().is_relative_to(known.resolve()) for known in self.program_folders),
                f"{folder} on the PATH hides which programs this page needs: name them with `allow` instead",
            )
        self.process_count += 1
        process = Process(
            self.localize(command), self.folder, self.environment, self.root / f"{self.process_count}.log"
        )
        self.cleanup.callback(process.kill)
        return process

    def execute(self, command: str) -> tuple[int, str]:
        """Returns the exit code and the output. Shell variables carry over to later commands, as in a terminal."""
        variables = self.root / "variables"
        process = self.spawn(f"trap 'env -0 > \"$HOME/variables\"' EXIT\n{command}")
        code = process.wait()
        process.kill()
        self.environment = dict(entry.split("=", 1) for entry in variables.read_text().split("\0") if entry)
        self.environment.pop("SHLVL", None)
        return code, process.output()


def reserve_ports(cleanup: ExitStack) -> int:
    """Reserves consecutive HTTP ports and their peer ports, as `orc dev` lays them out. Returns the first port.

    The sockets stay bound but never listen. The kernel then assigns these ports to no other program, while
    SO_REUSEADDR still lets a node bind them.
    """
    offsets = [index + peer for peer in (0, PEER_PORT_OFFSET) for index in range(MACHINE_COUNT)]
    for _ in range(1000):
        with ExitStack() as sockets, suppress(OSError):
            first = 0
            for offset in offsets:
                holder = sockets.enter_context(socket.socket())
                holder.bind(("127.0.0.1", min(first + offset, 65_000)))  # `orc dev` accepts no higher port
                holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                first = first or holder.getsockname()[1]
            cleanup.push(sockets.pop_all())
            return first
    raise Failure("no free ports")
