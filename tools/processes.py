"""Starts, awaits and stops the processes of the demo, the tests and the benchmarks. Needs only the standard library."""

import ctypes
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar
from urllib.error import HTTPError
from urllib.request import Request, urlopen

T = TypeVar("T")
Variables = Mapping[str, str]

# The longest wait for a condition, in seconds. It allows for a debug build on a busy machine.
PATIENCE = 45.0
SET_PARENT_DEATH_SIGNAL, SET_CHILD_SUBREAPER = 1, 36  # of prctl(2)
LIBC = ctypes.CDLL(None)


class Failed(Exception):
    """A process or a check failed. The message is shown to the user."""


class Processes:
    """Tracks processes by name. They run in `folder`, which has their logs and temporary files."""

    def __init__(self, folder: Path, *, owns_all_children: bool = False) -> None:
        self.folder, self.owns_all_children = folder, owns_all_children
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def data(self, name: str) -> Path:
        """Creates an empty folder for the data of one process."""
        folder = self.folder / name
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        return folder

    def start(
        self, name: str, command: Iterable[object], env: Variables | None = None, stdout: int | None = None
    ) -> subprocess.Popen[bytes]:
        with open(self.folder / f"{name}.log", "ab") as log:
            try:
                process = subprocess.Popen(
                    [str(part) for part in command], stdin=subprocess.DEVNULL, stdout=stdout or log, stderr=log,
                    cwd=self.folder, env={**environment(), "TMPDIR": str(self.folder), **(env or {})},
                    preexec_fn=away_from_the_terminal if self.owns_all_children else None,  # noqa: PLW1509
                )  # fmt: skip
            except OSError as error:
                raise Failed(f"{name} does not start: {error}") from None
        self.running[name] = process
        return process

    def run(self, name: str, command: Iterable[object], within: float, env: Variables | None = None) -> Any:
        """Runs a program to completion and returns the JSON document that it printed."""
        self.start(name, command, env, stdout=subprocess.PIPE)
        return self.result(name, within)

    def result(self, name: str, within: float) -> Any:
        """Waits for a process whose stdout is a pipe, and returns the JSON document that it printed."""
        process = self.running[name]
        try:
            text = process.communicate(timeout=within)[0].decode(errors="replace")
        except subprocess.TimeoutExpired:
            raise Failed(f"{name} did not end within {within:.0f} s{self.tail(name)}") from None
        finally:
            self.stop([name])
        if process.returncode != 0:
            raise Failed(f"{name} ended with status {process.returncode}{self.tail(name)}")
        try:
            return json.loads(text)
        except ValueError:
            raise Failed(f"{name} printed invalid JSON: {text[:200]!r}") from None

    def succeeds(self, name: str, command: Iterable[object], within: float, env: Variables | None = None) -> bool:
        """Runs a command to completion and returns whether it succeeded."""
        process = self.start(name, command, env)
        try:
            return process.wait(within) == 0
        except subprocess.TimeoutExpired:
            return False
        finally:
            self.stop([name])

    def stop(self, names: Iterable[str], within: float = 8) -> None:
        """Sends SIGTERM to the named processes, and SIGKILL after a timeout.

        With `owns_all_children`, also kills leftover descendants once no tracked process remains.
        """
        processes = [self.running.pop(name) for name in names if name in self.running]
        for process in processes:
            if process.poll() is None:
                process.terminate()
        deadline = time.monotonic() + within
        for process in processes:
            try:
                process.wait(max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
            if process.stdout:
                process.stdout.close()
        if self.owns_all_children and not self.running:
            end_descendants()

    def kill(self, name: str) -> None:
        if process := self.running.pop(name, None):
            process.kill()
            process.wait()

    def wait_for(self, what: str, probe: Callable[[], T | None], within: float = PATIENCE, every: float = 0.02) -> T:
        """Works like `until`, but fails at once if a process has exited."""

        def checked() -> T | None:
            self.check_alive()
            return probe()

        return until(what, checked, within, every)

    def check_alive(self, *names: str) -> None:
        """Checks all processes unless some are named."""
        for name in names or self.running:
            if (status := self.running[name].poll()) is not None:
                raise Failed(f"{name} exited unexpectedly with status {status}{self.tail(name)}")

    def reap_orphans(self) -> None:
        """Removes the adopted processes that have ended. Each would hold its process id until this script ends."""
        own = {process.pid for process in self.running.values()}
        while (ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and ended.si_pid not in own:
            os.waitpid(ended.si_pid, 0)

    def tail(self, name: str) -> str:
        lines = (self.folder / f"{name}.log").read_text(errors="replace").splitlines()[-15:]
        return "".join(f"\n    {line[:400]}" for line in lines)


@contextmanager
def temporary_processes(parent: Path | None = None, keep: bool = False) -> Iterator[Processes]:
    """Gives a script a temporary folder. The end of the block ends all descendants of the script, also after a signal.

    All processes run in the caller's session. Linux divides CPU time between sessions first, so a server in its
    own session would get a different share than the others.
    """
    if parent:
        parent.mkdir(parents=True, exist_ok=True)
    processes = Processes(Path(tempfile.mkdtemp(prefix="orc-", dir=parent)), owns_all_children=True)
    # Adopt orphaned grandchildren, so that they can be found and killed.
    LIBC.prctl(SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    for name in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(name, lambda *_: sys.exit(143))
    try:
        yield processes
    finally:
        handlers = {name: signal.signal(name, signal.SIG_IGN) for name in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
        processes.stop(list(reversed(processes.running)))
        if not keep:
            shutil.rmtree(processes.folder, ignore_errors=True)
        for name, handler in handlers.items():
            signal.signal(name, handler)


def until(what: str, probe: Callable[[], T | None], within: float = PATIENCE, every: float = 0.03) -> T:
    """Returns the first true result of `probe`. An `OSError`, such as a refused connection, counts as false."""
    deadline, last = time.monotonic() + within, None
    while time.monotonic() < deadline:
        try:
            if result := probe():
                return result
        except OSError as error:
            last = error
        time.sleep(every)
    raise Failed(f"waited {within:.0f} s for: {what}" + (f"; last answer: {last}" if last else ""))


def environment() -> dict[str, str]:
    """The variables of this process, without the user's settings for `orc` and the systems that it is compared with."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("ORC_", "RESTATE_", "ETCD"))}
    return {**kept, "ORC_CONTEXT": "none"}


def away_from_the_terminal() -> None:
    """Moves the child into its own process group, so that Ctrl-C reaches only the parent.

    The parent then stops its children. If the parent is killed, the child receives SIGTERM.
    """
    os.setpgid(0, 0)
    LIBC.prctl(SET_PARENT_DEATH_SIGNAL, signal.SIGTERM, 0, 0, 0)


def end_descendants() -> None:
    """Kills all remaining descendants, such as processes that a failed driver left running."""
    for _ in range(20):
        left = descendants()
        if not left:
            return
        for pid in left:
            try:
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
            except OSError:
                continue  # the process has already exited, or is not a direct child
        time.sleep(0.02)


def descendants() -> list[int]:
    parents = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            parents[int(stat.parent.name)] = int(stat.read_text().rsplit(")", 1)[1].split()[1])
        except OSError:
            continue  # the process has already exited
    ours, found = {os.getpid()}, []
    while new := [pid for pid, parent in parents.items() if parent in ours and pid not in ours]:
        ours.update(new)
        found += new
    return found


def call(method: str, url: str, body: object = None, within: float = 5, headers: Variables | None = None) -> Any:
    """Returns the parsed JSON response, or raises OSError if the request fails."""
    data = None if body is None else json.dumps(body).encode()
    request = Request(url, data, {"Content-Type": "application/json", **(headers or {})}, method=method)
    try:
        with urlopen(request, timeout=within) as answer:
            text = answer.read()
    except HTTPError as error:
        raise OSError(f"{error.code}: {error.read(300).decode(errors='replace')}") from None
    return json.loads(text) if text[:1] in (b"{", b"[") else {"status": "ok"}


def is_open(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port), timeout=1):
        return True
