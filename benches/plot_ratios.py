"""make bench-plot: draws the first table of docs/benchmarks.md. With --check, fails if the picture shows other figures.

Only drawing needs matplotlib.
"""

import itertools
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"
PICTURE = DOCS / "pictures" / "ratios.png"
TICKS = [0.25, 0.5, 1, 2, 4, 8, 16]


def main() -> None:
    ratios = read_ratios()
    if sys.argv[1:] != ["--check"]:
        draw(ratios)
    elif description(ratios).encode() not in PICTURE.read_bytes():
        sys.exit(f"error: {PICTURE.name} does not show the first table of benchmarks.md: run make bench-plot")


def read_ratios() -> dict[str, float]:
    """The first two columns name a row, and the last has its ratio."""
    lines = (DOCS / "benchmarks.md").read_text().splitlines()
    start = next(number for number, line in enumerate(lines) if line.startswith("|---"))
    table = itertools.takewhile(lambda line: line.startswith("|"), lines[start + 1 :])
    rows = ([cell.strip(" *") for cell in line.strip("|").split("|")] for line in table)
    return {f"{row[0]} ({row[1]})": float(row[-1]) for row in rows}


def description(ratios: dict[str, float]) -> str:
    return "; ".join(f"{name}: {ratio:g}" for name, ratio in ratios.items()) + "."


def draw(ratios: dict[str, float]) -> None:
    from matplotlib.figure import Figure  # type: ignore[import-not-found]

    figure = Figure(figsize=(9, 1 + 0.35 * len(ratios)), layout="constrained")
    axes = figure.subplots()
    colors = ["#2563eb" if ratio >= 1 else "#d97706" for ratio in ratios.values()]
    bars = axes.barh(list(ratios), [ratio - 1 for ratio in ratios.values()], left=1, height=0.6, color=colors)
    axes.bar_label(bars, [f"{ratio:g}" for ratio in ratios.values()], padding=4)
    axes.axvline(1, color="black", linewidth=1)
    axes.set(xscale="log", xlim=(TICKS[0], TICKS[-1]), xlabel="ratio to the other system; above 1, orc is better")
    axes.set_xticks(TICKS, [f"{tick:g}" for tick in TICKS])
    axes.minorticks_off()
    axes.invert_yaxis()
    axes.spines[["top", "right", "left"]].set_visible(False)
    axes.tick_params(left=False)
    figure.savefig(PICTURE, metadata={"Description": description(ratios), "Software": None})


if __name__ == "__main__":
    main()
