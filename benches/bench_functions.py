"""make bench-functions: measures durable functions in Python, and prints the figures beside their goals.

  steps     the processor time of a recorded step in the server and the worker, at two sizes, beside Restate
  sleeping  the memory of sleeping functions in the worker and the node, beside runs of files that wait

Needs npm, and the right to create a network namespace: after the installation, all processes have only loopback.
docs/benchmarks.md has the method. Exits with status 1 if a result is wrong, but not if a goal is missed.
"""

# The shared cluster code has no type annotations. Check this file with --follow-imports=silent.
# mypy: allow-untyped-calls

import argparse
import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench_growth import say
from bench_libraries import in_turns, positive, summary
from ci import commands, network
from functions.sides import Orc, Restate
from functions.sleeping import BARE_FILE, FILE, FUNCTION, RunMemory, measure_sleeping
from functions.steps import StepCost, measure_steps
from peers import install
from processes import Failed, Processes, temporary_processes

PARTS = ["steps", "sleeping"]
ORC, RESTATE = "`orc`", "Restate"
TITLES = {FUNCTION: "a function", FILE: "a file with the same steps", BARE_FILE: "a file with only the wait"}
# Keeping one Python object for each function would take more. The worker's heap grows by about 1 MiB before it levels
# off, so this goal needs tens of thousands of functions.
WORKER_BYTES_MAX = 32

Costs = dict[tuple[str, int], list[StepCost]]
"""The rounds of each system and size."""
Memory = dict[str, list[RunMemory]]
"""The rounds of each workflow."""


class Goal(NamedTuple):
    title: str
    rounds: list[float]
    limit: float


def main() -> int | str:
    arguments = parse_arguments()
    os.environ["no_proxy"] = "*"
    try:
        say("installing the packages, unless they are there")
        requirements = "ORC_REQUIREMENTS=benches/functions/requirements.txt"
        python = Path(commands.run(install.ROOT, "env", requirements, "tools/python_env.sh")) / "python"
        restate = install.restate_programs() if "steps" in arguments.only else {}
        network.isolate()
        say(install.version_of([python, "--version"]))
        if "steps" in arguments.only:
            print_steps(compare_steps(arguments, python, restate), *arguments.steps)
        if "sleeping" in arguments.only:
            print_sleeping(compare_sleeping(arguments, python), arguments.sleeping)
    except (Failed, OSError, subprocess.SubprocessError) as reason:
        return f"error: {reason}"
    except KeyboardInterrupt:
        return "error: interrupted"
    say("finished")
    return 0


def compare_steps(arguments: argparse.Namespace, python: Path, restate: dict[str, Path]) -> Costs:
    sides: dict[str, Callable[[Processes], Orc | Restate]] = {
        ORC: lambda processes: Orc(processes, arguments.binary, python),
        RESTATE: lambda processes: Restate(processes, restate, python, arguments.partitions),
    }
    (short, long), costs = arguments.steps, Costs()
    for turn, name in enumerate(in_turns(list(sides), arguments.rounds)):
        number = turn // len(sides) + 1
        with temporary_processes(arguments.folder) as processes:
            side = sides[name](processes)
            measure_steps(side, short, short)  # to warm up
            for size in (short, long) if number % 2 else (long, short):
                cost = measure_steps(side, size, long)
                costs.setdefault((name, size), []).append(cost)
                times = f"server {cost.server_us:,.0f} µs, worker {cost.worker_us:,.0f} µs"
                say(f"round {number} of {arguments.rounds}, {name}, a step of {size:,}: {times}")
    return costs


def compare_sleeping(arguments: argparse.Namespace, python: Path) -> Memory:
    memory: Memory = defaultdict(list)
    for workflow in in_turns(list(TITLES), arguments.sleeping_rounds):
        title = f"round {len(memory[workflow]) + 1} of {arguments.sleeping_rounds}"
        say(f"{title}, {arguments.sleeping:,} runs of {TITLES[workflow]}")
        with temporary_processes(arguments.folder) as processes:
            orc = Orc(processes, arguments.binary, python)
            memory[workflow].append(measure_sleeping(orc, workflow, arguments.sleeping))
    return memory


def print_steps(costs: Costs, short: int, long: int) -> None:
    def ratios(ours: tuple[str, int], other: tuple[str, int]) -> list[float]:
        return ratios_of((cost.total_us for cost in costs[ours]), (cost.total_us for cost in costs[other]))

    print("\n| µs of processor time for a step: median (range) | server | worker | both |\n|---|---:|---:|---:|")
    for size in (short, long):
        for name in (ORC, RESTATE):
            columns = zip(*((*cost, cost.total_us) for cost in costs[name, size]), strict=True)
            print_row(f"{name}, {size:,} steps", *(summary(list(column)) for column in columns))
    print_goals(
        Goal(f"`orc` against Restate, {short:,} steps", ratios((ORC, short), (RESTATE, short)), 1),
        Goal(f"`orc` against Restate, {long:,} steps", ratios((ORC, long), (RESTATE, long)), 1),
        Goal(f"`orc`, {long:,} against {short:,} steps", ratios((ORC, long), (ORC, short)), 1.2),
    )


def print_sleeping(memory: Memory, count: int) -> None:
    print(f"\n| bytes for each of {count:,} runs: median (range) | worker | node | node after a restart |")
    print("|---|---:|---:|---:|")
    for workflow, title in TITLES.items():
        print_row(title, *(summary(list(column)) for column in zip(*memory[workflow], strict=True)))
    functions, files = memory[FUNCTION], memory[FILE]
    filled = ratios_of((each.node_bytes for each in functions), (each.node_bytes for each in files))
    restarted = ratios_of((each.restarted_bytes for each in functions), (each.restarted_bytes for each in files))
    print_goals(
        Goal("bytes in the worker for a function", [each.worker_bytes for each in functions], WORKER_BYTES_MAX),
        Goal(f"memory of the node, a function against {TITLES[FILE]}", filled, 2),
        Goal("the same after a restart", restarted, 2),
    )


def ratios_of(ours: Iterable[float], others: Iterable[float]) -> list[float]:
    """Compares figures within each round."""
    pairs = list(zip(ours, others, strict=True))
    if any(other <= 0 for _, other in pairs):
        raise Failed("a figure is too small to measure: use larger sizes")
    return [one / other for one, other in pairs]


def print_goals(*goals: Goal) -> None:
    print("\n| measure | median (range) | goal | |\n|---|---:|---:|---|")
    for title, values, limit in goals:
        print_row(title, summary(values, ".2f"), f"at most {limit:g}", "met" if median(values) <= limit else "MISSED")
    print(flush=True)


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |")


def parse_arguments() -> argparse.Namespace:
    def absolute(text: str) -> Path:
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--binary", type=absolute, required=True, help="the orc program")
    add("--only", nargs="+", choices=PARTS, default=PARTS)
    add("--steps", nargs=2, type=positive, default=[1_000, 10_000], help="two sizes (default: 1000 10000)")
    add("--rounds", type=positive, default=3, help="rounds of the steps (default: %(default)s)")
    add("--partitions", type=positive, default=1, help="Restate's partitions (default: %(default)s)")
    add("--sleeping", type=positive, default=100_000, help="the number of waiting runs (default: %(default)s)")
    add("--sleeping-rounds", type=positive, default=1, help="rounds of the waiting runs (default: %(default)s)")
    add("--folder", type=absolute, default=install.ROOT / "target", help="the place for data (default: target)")
    arguments = parser.parse_args()
    if arguments.steps[0] >= arguments.steps[1]:
        parser.error("--steps needs a smaller number and then a larger one")
    if not os.access(arguments.binary, os.X_OK):
        parser.error(f"{arguments.binary} is not a program")
    return arguments


if __name__ == "__main__":
    sys.exit(main())
