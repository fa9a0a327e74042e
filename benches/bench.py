#!/usr/bin/env python3
"""make bench: runs every `orc bench` workload and the criterion microbenchmarks.

Writes a dated report to target/bench. Each figure is the median over --rounds rounds. Every write is synced
on a majority of nodes before it is acknowledged. Needs only Python's standard library.
"""

import argparse
import datetime
import json
import os
import platform
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
WORKS = [
    "w1 --in-flight 1", "w1", "w1 --in-flight 256",
    "w1 --nodes 1 --in-flight 1", "w1 --nodes 1", "w1 --nodes 1 --in-flight 256",
    "w2", "w2 --rate 200",
    "w3 --in-flight 1", "w3", "w3 --in-flight 256", "w3 --op get --in-flight 1", "w3 --op get", "w3 --op watch",
    "w4 --in-flight 1", "w4", "w5 --seconds 15",
]  # fmt: skip
SECTIONS = {
    "machine code": [".text"],
    "constants": [".rodata", ".data.rel.ro"],
    "tables for unwinding": [".eh_frame", ".eh_frame_hdr", ".gcc_except_table"],
    "relocations": [".rela.dyn", ".relr.dyn"],
}
# The microbenchmarks are compiled first.
PATIENCE_S = 3600


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="rounds per workload (default 3)")
    parser.add_argument("--seconds", type=int, default=5, help="seconds per round (default 5)")
    parser.add_argument("--skip-parts", action="store_true", help="skip the criterion microbenchmarks")
    parser.add_argument("--binary", type=Path, required=True, help="the orc program to measure")
    arguments = parser.parse_args()
    report = [*heading(arguments), *sizes(arguments.binary), *works(arguments)]
    if not arguments.skip_parts:
        report += parts()
    path = ROOT / "target" / "bench" / f"{datetime.datetime.now():%Y-%m-%dT%H%M}-{commit()}.md"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(report) + "\n")
    print("\n".join(report))
    print(f"\nthe report is in {path.relative_to(ROOT)}", file=sys.stderr)


def heading(arguments):
    yield f"# Benchmark of {datetime.date.today()}, commit {commit()}"
    yield ""
    yield f"{os.cpu_count()} x {processor()}, {platform.system()} {platform.release()}; medians of {arguments.rounds} rounds"
    yield f"of {arguments.seconds} s (w5: 15 s); nodes, workers and load share the machine."
    yield ""


def sizes(program: Path) -> Iterator[str]:
    """The packages contain these sections unchanged."""
    sections = dict(re.findall(r"^(\.\S+) +(\d+)", read("size", "-A", program), re.MULTILINE))
    yield "| part of the program | MB |"
    yield "|---|---:|"
    for part, names in SECTIONS.items():
        yield f"| {part} | {sum(int(sections.get(name, 0)) for name in names) / 1e6:.1f} |"
    yield ""


def works(arguments):
    yield "| work | per second (min-max) | p50 ms | p90 ms | p99 ms | errors | idle MiB | loaded MiB | start ms |"
    yield "|---|---:|---:|---:|---:|---:|---:|---:|---:|"
    for work in WORKS:
        print(f"• orc bench {work}", file=sys.stderr)
        words = work.split()
        if "--seconds" not in words:
            words += ["--seconds", str(arguments.seconds)]
        command = [arguments.binary, "bench", *words, "--repeat", str(arguments.rounds), "-o", "json"]
        figures = json.loads(read(*command))
        runs = figures["runs"]
        spread = f"{figures['rate']:,.0f} ({min(runs):,.0f}-{max(runs):,.0f})"
        latencies = " | ".join(f"{figures[name]:.2f}" for name in ("p50Ms", "p90Ms", "p99Ms"))
        memory = f"{max(figures['idleMiB']):.0f} | {max(figures['rssMiB']):.0f} | {figures['startMs']:.0f}"
        yield f"| {work}{crash(figures)} | {spread} | {latencies} | {figures['errors']} | {memory} |"


def crash(figures):
    if "noWriteMs" not in figures:
        return ""
    back = figures.get("backTo80Ms")
    back = f"back to 80 % after {back:.0f} ms" if back else "not back to 80 %"
    return f": no write for {figures['noWriteMs']:.0f} ms, {back}, {figures['lost']} of {figures['acknowledged']} lost"


def parts():
    """Yields a table row for each criterion benchmark, with the middle of its three time estimates."""
    yield ""
    yield "| part | time |"
    yield "|---|---:|"
    told = read("cargo", "bench", "-p", "orc-benches")
    for name, time in re.findall(r"^(\S.*?)\s+time:\s+\[\S+ \S+ (\S+ \S+) \S+ \S+\]", told.replace("\n    ", " "), re.M):
        yield f"| {name} | {time} |"


def commit():
    return read("git", "rev-parse", "--short", "HEAD").strip()


def processor():
    found = re.search(r"model name\s*:\s*(.+)", Path("/proc/cpuinfo").read_text()) if Path("/proc/cpuinfo").exists() else None
    return found[1] if found else platform.machine()


def read(*command):
    ended = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, timeout=PATIENCE_S)
    if ended.returncode != 0:
        sys.exit(f"error: {' '.join(map(str, command))} ended with status {ended.returncode}")
    return ended.stdout


if __name__ == "__main__":
    main()
