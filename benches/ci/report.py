"""Collects the figures of all rounds, and prints them as Markdown tables."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import NamedTuple

from peers.report import number, spread


class Case(NamedTuple):
    workload: str
    files: str
    size: str


@dataclass(frozen=True)
class Figure:
    """A value of `orc`, and the value of `other` in the same round. It has at most one goal."""

    name: str
    unit: str
    ours: float
    other: str = ""
    theirs: float = 0
    ratio_max: float | None = None
    value_max: float | None = None
    value_min: float | None = None


Rounds = dict[tuple[Case, str, str], list[Figure]]


class Report:
    def __init__(self, binaries: list[Path]) -> None:
        self.results: dict[Path, Rounds] = {binary: defaultdict(list) for binary in binaries}

    def add(self, binary: Path, case: Case, figure: Figure) -> None:
        self.results[binary][case, figure.name, figure.unit].append(figure)
        beside = f"; {figure.other}: {number(figure.theirs)}" if figure.other else ""
        print(f"    {figure.name}: {number(figure.ours)} {figure.unit}{beside}", flush=True)

    def print_tables(self) -> None:
        for binary, rounds in self.results.items():
            if rounds:
                print(f"\n{binary}: median (min-max). A ratio is orc's value divided by the other one of its round.")
                print_table(list(figure_rows(rounds)))
                print_table(list(memory_rows(rounds)))


def figure_rows(rounds: Rounds) -> Iterator[Sequence[str]]:
    yield "measure", "files", "size", "orc", "beside", "its value", "ratio", "goal"
    measures = [key[1:] for key in rounds]
    for (case, name, unit), figures in sorted(rounds.items(), key=lambda item: measures.index(item[0][1:])):
        if unit != "MiB":
            ours, compared = [figure.ours for figure in figures], [figure for figure in figures if figure.other]
            ratios = [figure.ours / figure.theirs for figure in compared]
            other = figures[0].other, spread([figure.theirs for figure in compared]), spread(ratios)
            yield f"{name}, {unit}", case.files, case.size, spread(ours), *other, verdict(figures[0], ours, ratios)


def verdict(figure: Figure, values: list[float], ratios: list[float]) -> str:
    if figure.ratio_max is not None:
        goal, is_met = f"ratio ≤ {number(figure.ratio_max)}", median(ratios) <= figure.ratio_max
    elif figure.value_max is not None:
        goal, is_met = f"≤ {number(figure.value_max)}", median(values) <= figure.value_max
    elif figure.value_min is not None:
        goal, is_met = number(figure.value_min), min(values) >= figure.value_min
    else:
        return ""
    return f"{goal}: {'met' if is_met else 'NOT met'}"


def memory_rows(rounds: Rounds) -> Iterator[Sequence[str]]:
    columns = [(name, size) for name in ("node", "worker") for size in dict.fromkeys(key[0].size for key in rounds)]
    yield "peak memory, MiB", "files", *map(", ".join, columns)
    for workload, files in dict.fromkeys(key[0][:2] for key in rounds):
        cells = (rounds.get((Case(workload, files, size), name, "MiB"), []) for name, size in columns)
        yield workload, files, *(spread([figure.ours for figure in figures]) for figures in cells)


def print_table(rows: list[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    print()
    for row in (rows[0], ["-" * width for width in widths], *rows[1:]):
        print("| " + " | ".join(map(str.ljust, row, widths)) + " |", flush=True)
