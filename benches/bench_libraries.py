"""Compares workers in Rust, JavaScript and Python: their throughput, and the time until their first result.

The workers are in benches/libraries. Each takes the arguments MODE ACTION SLOTS, and returns the payload of a task.
With the mode `serve`, it works until SIGTERM. With `once`, it connects, schedules one task for itself, and prints a
JSON line with the `output` and the `ms` since it began to import the library.

Needs cargo and node. Builds the Rust worker in release mode, and installs the Python library in a virtual environment.
Exits with status 1 if a task does not complete in one attempt with its payload as the output.
"""

# The shared cluster code has no type annotations. Check this file with --follow-imports=silent.
# mypy: allow-untyped-calls

import argparse
import json
import select
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from statistics import median
from typing import Any, TypeVar

from bench_growth import say, three_nodes
from machine import cpu_seconds
from peers import install
from processes import Failed, Processes, temporary_processes

T = TypeVar("T")

PROGRAMS = install.ROOT / "benches" / "libraries"
ACTION = "bench_echo"
SLOTS = 16
BATCH_MAX = 1000
WITHIN_S = 300


@dataclass
class Worker:
    """A worker program, with the results of its measurements."""

    name: str
    command: list[str | Path]
    rates: list[float] = field(default_factory=list)
    cpu_us_per_task: list[float] = field(default_factory=list)
    ms_from_start: list[float] = field(default_factory=list)
    ms_from_import: list[float] = field(default_factory=list)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, help="the orc program (default: a new release build)")
    parser.add_argument("--tasks", type=positive, default=20_000, help="tasks of one measurement (default: 20000)")
    parser.add_argument("--rounds", type=positive, default=5, help="measurements of each throughput (default: 5)")
    parser.add_argument("--starts", type=positive, default=20, help="measurements of each first result (default: 20)")
    parser.add_argument("--folder", type=Path, default=install.ROOT / "target", help="the place for builds and data")
    arguments = parser.parse_args()
    folder = arguments.folder.resolve() / "bench-libraries"
    try:
        orc = arguments.binary.resolve() if arguments.binary else install.orc()
        workers = build_workers(folder)
        with temporary_processes(folder) as processes:
            bench = Bench(processes, orc)
            for worker in in_turns(workers, arguments.starts):
                bench.measure_first_result(worker)
            for worker in in_turns(workers, arguments.rounds):
                bench.measure_throughput(worker, arguments.tasks)
    except (Failed, OSError) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 1
    print(f"{arguments.rounds} rounds of {arguments.tasks:,} tasks, and {arguments.starts} starts: median (range)\n")
    print_table(workers)
    return 0


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def build_workers(folder: Path) -> list[Worker]:
    """Returns the workers, beginning with the one to which the others are compared."""
    cargo, node = install.which("cargo", "rustup"), install.which("node", "Node.js 26 or newer")
    build = [cargo, "build", "--release", "--target-dir", folder / "cargo"]
    install.run("the Rust worker", build, PROGRAMS, install.BUILD_PATIENCE_S)
    python = folder / "venv" / "bin" / "python"
    install.run("the Python library", [sys.executable, "-m", "venv", "--clear", folder / "venv"])
    install.run("the Python library", [python, "-m", "pip", "install", "--quiet", install.ROOT / "client" / "python"])
    say(", ".join(install.version_of([program, "--version"]) for program in (cargo, node, python)))
    return [
        Worker("Rust", [folder / "cargo" / "release" / "echo-worker"]),
        Worker("JavaScript", [node, PROGRAMS / "echo_worker.mjs"]),
        Worker("Python, `async def`", [python, PROGRAMS / "echo_worker.py", "async"]),
        Worker("Python, threads", [python, PROGRAMS / "echo_worker.py", "threads"]),
    ]


def in_turns(subjects: list[T], rounds: int) -> Iterator[T]:
    """Each round begins with another subject, so that a drift of the machine's speed affects all alike."""
    for number in range(rounds):
        first = number % len(subjects)
        yield from subjects[first:] + subjects[:first]


class Bench:
    """Three nodes. One worker at a time connects to the first node, which leads."""

    def __init__(self, processes: Processes, orc: Path) -> None:
        self.processes = processes
        self.cluster = three_nodes(processes, orc)

    def measure_first_result(self, worker: Worker) -> None:
        began = time.perf_counter()
        process = self.start(worker, "once")
        is_readable = select.select([process.stdout], [], [], WITHIN_S)[0]
        line = process.stdout.readline() if is_readable else b""
        ms_from_start = (time.perf_counter() - began) * 1000
        if not line or json.loads(line).get("output") != {"n": 1} or process.wait(WITHIN_S) != 0:
            raise Failed(f"{worker.name} failed after printing {line!r}{self.processes.tail('worker')}")
        self.processes.stop(["worker"])
        worker.ms_from_start.append(ms_from_start)
        worker.ms_from_import.append(json.loads(line)["ms"])

    def measure_throughput(self, worker: Worker, count: int) -> None:
        pid = self.start(worker, "serve").pid
        self.queue(max(count // 10, 1))  # to warm up the worker, above all the compiler of Node
        self.processes.wait_for(f"{worker.name} to connect", lambda: self.backlog()["freeSlots"] == SLOTS, WITHIN_S)
        self.work_off()

        ids = self.queue(count)
        since = self.cluster.call_first("GET", "/api/v1/events?limit=1")["lastSeq"]
        cpu_before = cpu_seconds(pid)
        self.work_off()
        worker.cpu_us_per_task.append((cpu_seconds(pid) - cpu_before) / count * 1e6)
        self.processes.stop(["worker"])
        worker.rates.append(count / verified_seconds(ids, list(self.attempt_events(since))))
        say(f"{worker.name}: {worker.rates[-1]:,.0f} tasks/s")

    def start(self, worker: Worker, mode: str) -> Any:
        variables = {"ORC_ADDR": self.cluster.nodes[0].url}
        return self.processes.start("worker", [*worker.command, mode, ACTION, SLOTS], variables, subprocess.PIPE)

    def queue(self, count: int) -> list[str]:
        """Creates tasks while their action is paused, so that creating them is not part of the measurement."""
        self.cluster.call_first("POST", f"/api/v1/actions/{ACTION}/pause")
        tasks = [{"name": "Echo", "action": ACTION, "payload": {"n": number}} for number in range(count)]
        batches = (tasks[first : first + BATCH_MAX] for first in range(0, count, BATCH_MAX))
        answers = (self.cluster.call_first("POST", "/api/v1/tasks", batch, WITHIN_S) for batch in batches)
        return [task["taskId"] for answer in answers for task in answer["tasks"]]

    def work_off(self) -> None:
        def is_empty() -> bool:
            backlog = self.backlog()
            return not any(backlog.get(status) for status in ("queued", "running", "retrying"))

        self.cluster.call_first("POST", f"/api/v1/actions/{ACTION}/resume")
        self.processes.wait_for("the tasks to end", is_empty, WITHIN_S, every=0.1)

    def backlog(self) -> dict[str, Any]:
        actions = self.cluster.call_first("GET", "/api/v1/tasks/backlog")["items"]
        return next((action for action in actions if action["action"] == ACTION), {})

    def attempt_events(self, since: int) -> Iterator[dict[str, Any]]:
        path = "/api/v1/events?types=task.assigned,task.completed&limit=500"
        while events := self.cluster.call_first("GET", f"{path}&since={since}", within=WITHIN_S)["items"]:
            yield from events
            since = events[-1]["seq"]


def verified_seconds(ids: list[str], events: list[dict[str, Any]]) -> float:
    """Checks each task, and returns the time from the first assignment to the last result, by the leader's clock."""
    attempts = Counter(event["subject"] for event in events if event["type"] == "task.assigned")
    outputs = {event["subject"]: event["data"].get("output") for event in events if event["type"] == "task.completed"}
    for number, task in enumerate(ids):
        if attempts[task] != 1 or outputs.get(task) != {"n": number}:
            raise Failed(f"task {number} has the output {outputs.get(task)} after {attempts[task]} attempts")
    elapsed = datetime.fromisoformat(events[-1]["at"]) - datetime.fromisoformat(events[0]["at"])
    return max(elapsed.total_seconds(), 0.001)  # the times have whole milliseconds


def print_table(workers: list[Worker]) -> None:
    print("| worker | tasks/s | ratio to Rust | CPU µs per task | first result, ms from start | from `import` |")
    print("|---|---:|---:|---:|---:|---:|")
    for worker in workers:
        ratios = [rate / rust for rate, rust in zip(worker.rates, workers[0].rates, strict=True)]
        times = (worker.cpu_us_per_task, worker.ms_from_start, worker.ms_from_import)
        ratio = "1" if worker is workers[0] else summary(ratios, ".2f")
        print("| " + " | ".join([worker.name, summary(worker.rates), ratio, *map(summary, times)]) + " |")


def summary(values: list[float], form: str = ",.0f") -> str:
    return f"{median(values):{form}} ({min(values):{form}} to {max(values):{form}})"


if __name__ == "__main__":
    sys.exit(main())
