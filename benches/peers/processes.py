"""Starts and monitors the processes of a comparison, and stops them by pid even after a failure.

All processes run in the caller's session. Linux divides CPU time between sessions first, so a server in its
own session would get a different share than the orc nodes.
"""

import ctypes
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

SET_PARENT_DEATH_SIGNAL, SET_CHILD_SUBREAPER = 1, 36  # of prctl(2)
LIBC = ctypes.CDLL(None)


class Failed(Exception):
    """A measurement or an installation failed. The message is shown to the user."""


class Processes:
    """Tracks the started processes by name. Their logs and data are in a temporary folder."""

    def __init__(self, parent, keep=False):
        parent.mkdir(parents=True, exist_ok=True)
        self.folder = Path(tempfile.mkdtemp(prefix="run-", dir=parent))
        self.keep, self.running = keep, {}

    def __enter__(self):
        # Adopt orphaned grandchildren, so that they can be found and killed.
        LIBC.prctl(SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        return self

    def __exit__(self, *_):
        for name in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(name, signal.SIG_IGN)
        self.stop(list(self.running))
        end_descendants()
        if not self.keep:
            shutil.rmtree(self.folder, ignore_errors=True)

    def data(self, name):
        """Creates an empty folder for the data of one process."""
        folder = self.folder / name
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        return folder

    def start(self, name, command, env=None, stdout=None):
        with open(self.folder / f"{name}.log", "wb") as log:
            try:
                process = subprocess.Popen(
                    [str(part) for part in command], stdin=subprocess.DEVNULL, stdout=stdout or log, stderr=log,
                    cwd=self.folder, env=self.environment(env), preexec_fn=away_from_the_terminal,
                )  # fmt: skip
            except OSError as error:
                raise Failed(f"{name} does not start: {error}") from None
        self.running[name] = process
        return process

    def run(self, name, command, within, env=None):
        """Runs a driver to completion and returns the JSON document that it printed."""
        process = self.start(name, command, env, stdout=subprocess.PIPE)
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

    def succeeds(self, name, command, within):
        """Runs a peer's command to completion and returns whether it succeeded."""
        process = self.start(name, command)
        try:
            return process.wait(within) == 0
        except subprocess.TimeoutExpired:
            return False
        finally:
            self.stop([name])

    def stop(self, names):
        """Sends SIGTERM to the named processes, and SIGKILL after a timeout.

        Once no tracked process remains, also kills any leftover descendants.
        """
        processes = [self.running.pop(name) for name in names if name in self.running]
        for process in processes:
            if process.poll() is None:
                process.terminate()
        deadline = time.monotonic() + 8
        for process in processes:
            try:
                process.wait(max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
            if process.stdout:
                process.stdout.close()
        if not self.running:
            end_descendants()

    def wait_for(self, what, condition, within, every=0.02):
        """Polls `condition` and returns its first truthy value.

        Retries connection errors, but fails at once if a server has exited.
        """
        deadline, last = time.monotonic() + within, None
        while time.monotonic() < deadline:
            self.check_alive()
            try:
                value = condition()
            except OSError as error:
                value, last = None, error
            if value:
                return value
            time.sleep(every)
        raise Failed(f"waited {within} s for {what}" + (f"; last answer: {last}" if last else ""))

    def check_alive(self):
        for name, process in self.running.items():
            if process.poll() is not None:
                raise Failed(f"{name} exited unexpectedly with status {process.returncode}{self.tail(name)}")

    def tail(self, name):
        lines = (self.folder / f"{name}.log").read_text(errors="replace").splitlines()[-8:]
        return "".join(f"\n    {line[:300]}" for line in lines)

    def environment(self, extra):
        """Returns an environment without the user's settings. All systems keep temporary data on one disk."""
        clean = {name: value for name, value in os.environ.items() if not name.startswith(("ORC_", "RESTATE_", "ETCD"))}
        return {**clean, "TMPDIR": str(self.folder), **(extra or {})}


def away_from_the_terminal():
    """Moves the child into its own process group, so that Ctrl-C reaches only the parent.

    The parent then stops its children. If the parent is killed, the child receives SIGTERM.
    """
    os.setpgid(0, 0)
    LIBC.prctl(SET_PARENT_DEATH_SIGNAL, signal.SIGTERM, 0, 0, 0)


def end_descendants():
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


def descendants():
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


def call(method, url, body=None, within=5):
    """Returns the parsed JSON response, or raises OSError if the request fails."""
    data = None if body is None else json.dumps(body).encode()
    request = Request(url, data, {"Content-Type": "application/json"}, method=method)
    try:
        with urlopen(request, timeout=within) as answer:
            text = answer.read()
    except HTTPError as error:
        raise OSError(f"{error.code}: {error.read(300).decode(errors='replace')}") from None
    return json.loads(text) if text[:1] in (b"{", b"[") else {"status": "ok"}


def is_open(port):
    with socket.create_connection(("127.0.0.1", port), timeout=1):
        return True
