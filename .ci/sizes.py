#!/usr/bin/env python3
"""Lists the suites of CI with their sizes, and runs one of them.

    .ci/sizes.py SUITE [--all]

A suite is a target of `make`, and a size is a set of its variables. With --all, a suite has its full size. Otherwise a
long suite has a small size, which is one part of the full size. The number of commits in the history selects that
part, so each machine selects the same one, and successive commits cover all parts.
"""

import argparse
import math
import os
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

Variables = dict[str, str | int]


@dataclass(frozen=True)
class Size:
    text: str
    variables: Variables = field(default_factory=dict)


@dataclass(frozen=True)
class Names:
    """Files, faults or packages. A small size takes every nth name, because neighbours often take equally long."""

    variable: str
    names: Sequence[str]
    noun: str
    part_count: int

    def size(self, turn: int | None) -> Size:
        names = self.names if turn is None else self.names[turn % self.part_count :: self.part_count]
        text = ", ".join(names) if len(names) <= 3 else f"{len(names)} of {len(self.names)} {self.noun}"
        return Size(text, {self.variable: " ".join(names)})


@dataclass(frozen=True)
class Seeds:
    """A small size takes `length` successive seeds."""

    seeds: range
    length: int
    count_variable: str = "SEEDS"
    other_variables: Variables = field(default_factory=dict)

    def size(self, turn: int | None) -> Size:
        seeds = self.seeds
        if turn is not None:
            seeds = seeds[turn % math.ceil(len(seeds) / self.length) * self.length :][: self.length]
        text = f"seed {seeds[0]}" if len(seeds) == 1 else f"seeds {seeds[0]} to {seeds[-1]}"
        return Size(text, {"FROM": seeds[0], self.count_variable: len(seeds), **self.other_variables})


WHOLE = Size("whole")
# These suites run whole for every commit.
SHORT = (
    "conformance", "git-cases", "git-record-check", "interfaces", "licenses", "test", "test-build", "test-ci",
    "test-demo", "test-js", "test-python", "test-timed",
)  # fmt: skip
# These suites run only with --all.
ONLY_FULL = ("agent-team", "breaks", "chaos-mutants", "fail-points", "laws-mutants", "laws-real", "mutants")
FAULTS = (
    "kill-leader", "pause-leader", "power-all", "io-error-follower", "isolate-leader", "bridge", "rolling-restart",
    "membership-replace", "rotate-key",
)  # fmt: skip
PIPELINE_FAULTS = ("pipelines-cancel", "pipelines-kill-workers", "pipelines-kill-leader")
# Simulates the first seed twice, and compares the results.
REPEATED: Variables = {"ARGS": "--again"}
CONTRACT_PARTS = 3
HISTORY_PARTS = 32  # as in domain/src/tests/histories.rs


def sizes(is_full: bool) -> dict[str, Size]:
    """Returns each suite that must run for the checkout in the current folder."""
    whole = (*SHORT, *ONLY_FULL) if is_full else SHORT
    return dict.fromkeys(whole, WHOLE) | long_suites(None if is_full else count_commits())


def long_suites(turn: int | None) -> dict[str, Size]:
    """Returns the small sizes of a turn, or the full sizes for `None`."""
    divided: dict[str, Names | Seeds] = {
        "chaos-pipelines": Names("FAULT", PIPELINE_FAULTS, "faults", 3),
        "chaos-smoke": Names("FAULT", FAULTS, "faults", 3),
        "git-histories": Seeds(range(1, 101), 1, other_variables=REPEATED if turn is None else {}),
        "install-ci": Names("ONLY", ("deb", "image"), "packages", 2),
        "interop": Names("ONLY", files("tests/interop", "*.test.js"), "files", 10),
        "landings": Seeds(range(1, 21), 1),
        "backlogs": Seeds(range(1, 21), 1),
        "laws": Seeds(range(20_000), 400, count_variable="FILES"),
        "sim": Seeds(range(1, 49), 3, other_variables=REPEATED),
        "sim-breaks": Seeds(range(1, 33), 1),
        "test-dashboard": Names("ONLY", files("ui/tests", "*.test.ts"), "files", 4),
        "test-kubernetes": Names("ONLY", files("tests/kubernetes", "test_*.py"), "files", 4),
        "test-packages": Names("ONLY", files("tests/packages", "test_*.py"), "files", 3),
    }
    chosen = {suite: items.size(turn) for suite, items in divided.items()}
    if turn is None:
        files_only = chosen["test-kubernetes"]
        chosen["test-kubernetes"] = Size(files_only.text, {**files_only.variables, "FULL": 1})
        return chosen | {"contract": WHOLE, "histories": WHOLE, "lint": WHOLE}
    of_operations, of_histories = turn % CONTRACT_PARTS + 1, turn % HISTORY_PARTS + 1
    return chosen | {
        "contract": Size(
            f"2 examples, part {of_operations} of {CONTRACT_PARTS}",
            {"EXAMPLES": 2, "PART": f"{of_operations}/{CONTRACT_PARTS}"},
        ),
        "histories": Size(f"part {of_histories} of {HISTORY_PARTS}", {"PART": of_histories}),
        "lint": Size("the workspace", {"ALSO": ""}),
    }


def files(folder: str, pattern: str) -> list[str]:
    """The part of each matching name that the star stands for."""
    prefix, suffix = pattern.split("*")
    return sorted(file.name.removeprefix(prefix).removesuffix(suffix) for file in Path(folder).glob(pattern))


def count_commits() -> int:
    if git("rev-parse", "--is-shallow-repository") == "true":
        sys.exit("error: the number of commits selects the tests, but this clone lacks some. Run git fetch --unshallow")
    return int(git("rev-list", "--count", "HEAD"))


def git(*arguments: str, env: Mapping[str, str] | None = None) -> str:
    return subprocess.check_output(["git", *arguments], text=True, env=env).strip()


def command_of(suite: str, size: Size) -> list[str]:
    return ["make", "--keep-going", suite, *(f"{name}={value}" for name, value in size.variables.items())]


def main() -> None:
    parser = argparse.ArgumentParser(description="Runs one suite of CI.")
    parser.add_argument("suite")
    parser.add_argument("--all", action="store_true", help="in its full size")
    arguments = parser.parse_args()
    known = sizes(arguments.all)
    if arguments.suite not in known:
        sys.exit(f"error: there is no suite {arguments.suite} in this size. Name one of: {', '.join(sorted(known))}")
    command = command_of(arguments.suite, known[arguments.suite])
    print(f"CI: {shlex.join(command)}", flush=True)
    code = subprocess.run(command, check=False).returncode
    used = os.times()
    print(f"CI: {arguments.suite} used the processors for {used.children_user + used.children_system:.0f} s")
    sys.exit(code)


if __name__ == "__main__":
    main()
