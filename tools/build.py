"""Builds `orc` for the demo, and shows the progress with an estimate.

The build has the profile and the features of `make test`, so the two commands compile each dependency once.
"""

import json
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BUILD = ["cargo", "quick-build", "--locked", "--bin", "orc"]
REPORT_EVERY_S = 15
# The processor time of a package in a first build, on the machine of docs/benchmarks.md.
OWN_PACKAGE_S = 12
OTHER_PACKAGE_S = 1.0
# Small packages come first. The measured speed therefore counts fully only after well over this much work.
SETTLING_S = 300


class BuildFailed(Exception):
    """The output of the failed command has been printed already."""


class Progress:
    """Estimates the remaining time from the share of the work that is done."""

    def __init__(self, packages: set[str]) -> None:
        self.left, self.total_count = set(packages), len(packages)
        self.began, self.done_s = time.monotonic(), 0.0

    def record(self, package: str, was_cached: bool) -> None:
        if package in self.left:
            self.left.remove(package)
            self.done_s += 0 if was_cached else cost_s(package)

    def describe(self) -> str:
        left_s = sum(map(cost_s, self.left.copy()))
        pace = (time.monotonic() - self.began + SETTLING_S / processors()) / (self.done_s + SETTLING_S)
        return (
            f"compiled {self.total_count - len(self.left)} of {self.total_count} packages; {time_left(left_s * pace)}"
        )


def build(say: Callable[[str], None]) -> str:
    """Returns the path of the program."""
    with reporting(lambda: say("preparing RocksDB, the first of two parts")):
        if subprocess.run(["make", "--silent", "setup"], cwd=ROOT, check=False).returncode != 0:
            raise BuildFailed
    progress, program = Progress(packages_of_program()), None
    command = [*BUILD, "--quiet", "--message-format", "json-render-diagnostics"]
    with (
        reporting(lambda: say(progress.describe())),
        subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as cargo,
    ):
        assert cargo.stdout
        for message in map(json.loads, cargo.stdout):
            if message["reason"] == "compiler-artifact" and message["target"]["kind"] != ["custom-build"]:
                progress.record(package_name(message["package_id"]), message["fresh"])
                if message["target"]["name"] == "orc":
                    program = message["executable"]
    if cargo.returncode != 0 or not program:
        raise BuildFailed
    return str(program)


def packages_of_program() -> set[str]:
    command = ["cargo", "tree", "--locked", "-p", "orc-node", "--edges", "normal,build", "--prefix", "none"]
    tree = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
    return {line.split()[0] for line in tree.splitlines() if "jemalloc" not in line}


def package_name(package_id: str) -> str:
    """An id is `SOURCE#NAME@VERSION`, or `SOURCE#VERSION` if the source ends with the name."""
    source, _, rest = package_id.rpartition("#")
    return rest.partition("@")[0] if "@" in rest else source.rpartition("/")[2]


def cost_s(package: str) -> float:
    return OWN_PACKAGE_S if package.startswith("orc-") else OTHER_PACKAGE_S


def processors() -> int:
    return len(os.sched_getaffinity(0))


def time_left(seconds: float) -> str:
    return f"about {round(seconds / 60)} min left" if seconds >= 60 else "nearly done"


@contextmanager
def reporting(report: Callable[[], None]) -> Iterator[None]:
    ended = threading.Event()

    def repeat() -> None:
        while not ended.wait(REPORT_EVERY_S):
            report()

    threading.Thread(target=repeat, daemon=True).start()
    try:
        yield
    finally:
        ended.set()
