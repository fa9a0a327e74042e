"""make bench-ci: measures the work of a CI job beside the plain tools, and checks each result.

  checkout     the first checkout and that of the next commit, beside git
  matrix       the downloads for a matrix of eight on one worker
  cache        the size of a cache and the times to save and restore it, beside tar with zstd and cp
  branches     the cache hits of eight parallel branches
  checkpoints  the bytes of an agent's checkpoints in eleven turns, beside its changes
  logs         the lines that a long log keeps, and its time beside a pipe
  push         the time from a push to green with ten steps, beside Buildbot

Needs git, GNU tar, zstd, npm, and the right to create a network namespace. docs/benchmarks.md has the method.
Exits with status 1 if a result is wrong, but not if a goal is missed.
"""

import argparse
import itertools
import os
import subprocess
import sys
import time
from pathlib import Path

from ci import buildbot, inputs, network
from ci.report import Case, Report
from ci.trial import Trial
from ci.workloads import WORKLOADS
from peers.install import say
from processes import Failed, temporary_processes

SCALES = {"tiny": 0.1, "usual": 1, "tenfold": 10}
FAILURES = (Failed, OSError, subprocess.SubprocessError)


def main() -> int | str:
    arguments = parse_arguments()
    report = Report(arguments.binary)
    os.umask(0o022)
    os.environ.update(GIT_CONFIG_GLOBAL=os.devnull, GIT_CONFIG_NOSYSTEM="1", no_proxy="*")
    try:
        if "push" in arguments.only:
            buildbot.installed()
        if "real" in arguments.files and {"cache", "branches"} & set(arguments.only):
            inputs.node_modules()
        network.isolate()
        failures = measure(arguments, report)
    except FAILURES as reason:
        failures = [str(reason)]
    except KeyboardInterrupt:
        failures = ["interrupted"]
    report.print_tables()
    return "\n".join(f"error: {failure}" for failure in failures) or 0


def measure(arguments: argparse.Namespace, report: Report) -> list[str]:
    """Returns the failures. The remaining trials continue after one."""
    cases = [Case(*parts) for parts in itertools.product(arguments.only, arguments.files, arguments.sizes)]
    plan = list(itertools.product(range(1, arguments.rounds + 1), cases, arguments.binary))
    began, failures = time.monotonic(), []
    with temporary_processes(arguments.folder) as shared:
        for done, (number, case, binary) in enumerate(plan):
            title = f"round {number}, {', '.join(case)}, {binary}"
            say(f"{done + 1} of {len(plan)}, after {time.monotonic() - began:.0f} s: {title}")
            files = inputs.Inputs(shared.folder / f"{case.files}-{case.size}", case.files == "real", SCALES[case.size])
            try:
                with temporary_processes(arguments.folder, arguments.keep) as processes:
                    trial = Trial(processes, binary, is_orc_first=number % 2 == 1)
                    for figure in itertools.chain(WORKLOADS[case.workload](trial, files), trial.memory()):
                        report.add(binary, case, figure)
            except FAILURES as reason:
                say(f"failed: {reason}")
                failures.append(f"{title}: {reason}")
    say(f"finished after {time.monotonic() - began:.0f} s")
    return failures


def parse_arguments() -> argparse.Namespace:
    def absolute(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--binary", type=absolute, action="append", required=True, help="an orc program; repeat it to compare programs")
    add("--only", nargs="+", choices=WORKLOADS, default=list(WORKLOADS), metavar="WORKLOAD")
    add("--sizes", nargs="+", choices=SCALES, default=["usual", "tenfold"], help="tiny is for trying the benchmark")
    add("--files", nargs="+", choices=["generated", "real"], default=["generated", "real"])
    add("--rounds", type=int, default=3)
    # On a disk, writing back and deleting the files of earlier trials can take longer than the measured work.
    add("--folder", type=absolute, default="/dev/shm", help="the place for 3 GB of data (default: %(default)s)")
    add("--keep", action="store_true", help="keeps the data and logs of each trial there")
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    for binary in arguments.binary:
        if not os.access(binary, os.X_OK):
            parser.error(f"{binary} is not a program")
    return arguments


if __name__ == "__main__":
    sys.exit(main())
