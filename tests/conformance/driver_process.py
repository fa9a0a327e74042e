"""The runner's side of the driver protocol, which README.md describes."""

import json
import os
import queue
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from nodes import program
from processes import PATIENCE, environment

DRIVERS = Path(__file__).parent / "drivers"
DRIVER_NAMES = ["rust", "javascript", "python-sync", "python-async"]

Line = dict[str, Any]


def command_of(driver: str) -> list[str]:
    if driver == "rust":
        return [os.environ.get("ORC_RUST_DRIVER") or str(program().with_name("conformance-driver"))]
    if driver == "javascript":
        return ["node", str(DRIVERS / "driver.mjs")]
    return [sys.executable, str(DRIVERS / "driver.py"), driver.removeprefix("python-")]


class DriverProcess:
    """A running driver. Its stderr goes to the file `log`."""

    def __init__(self, driver: str, arguments: Sequence[str], log: Path, variables: Mapping[str, str]) -> None:
        self._log = log
        self._lines: queue.Queue[bytes] = queue.Queue()
        with log.open("ab") as stderr:
            self._process = subprocess.Popen(
                [*command_of(driver), *arguments],
                env={**environment(), **variables},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
            )
        threading.Thread(target=self._collect_lines, daemon=True).start()

    def write(self, line: Line) -> None:
        assert self._process.stdin
        self._process.stdin.write(json.dumps(line).encode() + b"\n")
        self._process.stdin.flush()

    def read(self) -> Line:
        try:
            text = self._lines.get(timeout=PATIENCE)
        except queue.Empty:
            raise self._failure(f"wrote nothing for {PATIENCE:.0f} s") from None
        if not text:
            raise self._failure(f"exited with {self.exit_code()}")
        line: Line = json.loads(text)
        return line

    def read_to_end(self) -> list[Line]:
        self.exit_code()
        return [json.loads(text) for text in iter(lambda: self._lines.get(timeout=PATIENCE), b"")]

    def exit_code(self) -> int:
        try:
            return self._process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            raise self._failure(f"did not exit within {PATIENCE:.0f} s") from None

    def check_running(self) -> None:
        if self._process.poll() is not None:
            raise self._failure(f"exited with {self.exit_code()} after {self.read_to_end()}")

    def terminate(self) -> None:
        self._process.terminate()

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
        assert self._process.stdin
        self._process.stdin.close()

    def _collect_lines(self) -> None:
        assert self._process.stdout
        with self._process.stdout as stdout:
            for text in stdout:
                self._lines.put(text)
        self._lines.put(b"")

    def _failure(self, what: str) -> AssertionError:
        return AssertionError(f"the driver {what}. Its stderr:\n{self._log.read_text(errors='replace')[-3000:]}")


class Client(DriverProcess):
    """A driver in client mode. `begin` and `result` split a call, so that a fault can happen in between."""

    def __init__(self, driver: str, log: Path) -> None:
        super().__init__(driver, ["client"], log, {})

    def call(self, op: str, **fields: object) -> Any:
        self.begin(op, **fields)
        return self.result()

    def error_of(self, op: str, **fields: object) -> Line:
        self.begin(op, **fields)
        return self.error()

    def begin(self, op: str, **fields: object) -> None:
        self.write({"op": op, **fields})

    def result(self) -> Any:
        return self._expect("ok")

    def error(self) -> Line:
        error: Line = self._expect("error")
        return error

    def items(self, count: int) -> list[Line]:
        return [self._expect("item") for _ in range(count)]

    def _expect(self, kind: str) -> Any:
        line = self.read()
        if kind not in line:
            raise AssertionError(f"expected `{kind}`, but the driver wrote {str(line)[:1000]}")
        return line[kind]
