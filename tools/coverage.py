#!/usr/bin/env python3
"""Measures line coverage by package, and exits with status 1 if it is below the required minimum.

Counters are kept in memory-mapped files, so nodes that a test kills still contribute coverage.
Needs cargo-llvm-cov, cargo-nextest and llvm-tools: `cargo install cargo-llvm-cov --locked` and
`rustup component add llvm-tools`.
Arguments are passed to cargo llvm-cov, such as `-p orc-domain` for one package.
"""

import os
import pathlib
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
OUT = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "coverage.lcov"
# Minimum line coverage in percent, for `domain` and overall.
DOMAIN_MIN, ALL_MIN = 90, 90
PACKAGES = ["domain", "raft", "actors", "workflow", "api", "gateway", "client", "executors", "integrations", "cli", "node"]


def measure(arguments):
    for tool in ("cargo-llvm-cov", "cargo-nextest"):
        if shutil.which(tool) is None:
            sys.exit(f"{tool} is missing: cargo install {tool} --locked")
    OUT.unlink(missing_ok=True)
    # `%c` keeps the counters in a memory-mapped file, so they survive a kill. It needs counter relocation.
    # `%8m` gives each program a pool of eight such files.
    flags = f"{os.environ.get('RUSTFLAGS', '')} -C llvm-args=-runtime-counter-relocation".strip()
    env = os.environ | {"RUSTFLAGS": flags, "LLVM_PROFILE_FILE_NAME": "orc-%8m%c.profraw"}
    command = ["cargo", "llvm-cov", "nextest", "--lcov", "--output-path", str(OUT), "--ignore-run-fail"]
    command += arguments or ["--workspace", "--exclude", "orc-benches"]
    ended = subprocess.run(command, cwd=ROOT, env=env, check=False)
    if not OUT.exists():
        sys.exit(f"no report: cargo llvm-cov ended with {ended.returncode}")
    if ended.returncode != 0:
        print("some tests failed; the coverage includes the lines that they ran", file=sys.stderr)
    return OUT.read_text()


def is_test(path):
    return path.name in ("tests.rs", "golden.rs") or path.name.endswith("_tests.rs") or "tests" in path.parts


def last_line(path):
    """Returns the line where production code ends, assuming that the test module comes last in the file."""
    lines = path.read_text().splitlines()
    pairs = enumerate(zip(lines, lines[1:]), start=1)
    tests = (number for number, (one, next_) in pairs if one == "#[cfg(test)]" and next_.startswith("mod "))
    return next(tests, len(lines))


def by_package(report):
    """Returns the covered and total line counts of each package in an lcov report."""
    lines, package, end = {}, None, 0
    for line in report.splitlines():
        kind, _, rest = line.partition(":")
        if kind == "SF":
            path = pathlib.Path(rest).relative_to(ROOT)
            package = path.parts[0] if path.parts[0] in PACKAGES and not is_test(path) else None
            end = last_line(ROOT / path) if package else 0
        elif kind == "DA" and package:
            number, hits = map(int, rest.split(",")[:2])
            if number <= end:
                covered, of_all = lines.get(package, (0, 0))
                lines[package] = (covered + (hits > 0), of_all + 1)
    return lines


def percent(covered, all_lines):
    return 100 * covered / all_lines if all_lines else 100.0


def main():
    lines = by_package(measure(sys.argv[1:]))
    print(f"{'package':<10} {'lines':>7} {'covered':>8} {'':>6}")
    for package in [name for name in PACKAGES if name in lines]:
        covered, all_lines = lines[package]
        print(f"{package:<10} {all_lines:>7} {covered:>8} {percent(covered, all_lines):>5.1f} %")
    total = tuple(map(sum, zip(*lines.values())))
    print(f"{'all':<10} {total[1]:>7} {total[0]:>8} {percent(*total):>5.1f} %")
    low = percent(*lines.get("domain", (1, 1))) <= DOMAIN_MIN or percent(*total) <= ALL_MIN
    sys.exit(f"coverage is below {DOMAIN_MIN} % for domain or {ALL_MIN} % overall" if low else 0)


if __name__ == "__main__":
    main()
