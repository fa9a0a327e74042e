#!/usr/bin/env python3
"""Measures line coverage by package, and exits with status 1 if it is below the required minimum.

Counters are kept in memory-mapped files, so nodes that a test kills still contribute coverage.
Needs cargo-nextest, and llvm-cov and llvm-profdata of the compiler's LLVM: from `rustup component add llvm-tools`, or first on PATH.
Arguments are passed to cargo, such as `-p orc-domain` for one package.
"""

import json
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parent.parent
OUT = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "coverage.lcov"
# Minimum line coverage in percent, for `domain` and overall.
DOMAIN_MIN, ALL_MIN = 90, 90
PACKAGES = ["domain", "raft", "actors", "workflow", "api", "internal", "services", "gateway", "client", "executors"]
PACKAGES += ["integrations", "cli", "node", "secret_forms"]


def find_llvm_tool(name: str) -> str:
    libraries = pathlib.Path(subprocess.check_output(["rustc", "--print", "target-libdir"], text=True).strip())
    found = shutil.which(name, path=libraries.parent / "bin") or shutil.which(name)
    return found or sys.exit(f"{name} is missing: rustup component add llvm-tools")


def measure(arguments: list[str]) -> str:
    cov, profdata = map(find_llvm_tool, ("llvm-cov", "llvm-profdata"))
    if shutil.which("cargo-nextest") is None:
        sys.exit("cargo-nextest is missing: cargo install cargo-nextest --locked")
    counters = OUT.with_suffix("")
    shutil.rmtree(counters, ignore_errors=True)
    # `%c` keeps the counters in a memory-mapped file, so they survive a kill. `%8m` gives each program eight such files.
    env = os.environ | {
        "RUSTC_WORKSPACE_WRAPPER": str(ROOT / "tools/rustc_with_coverage.sh"),
        "LLVM_PROFILE_FILE": str(counters / "orc-%8m%c.profraw"),
    }
    build, run = (["test"], ["nextest", "run"]) if arguments else (["quick-test"], ["quick-nextest"])
    build += ["--no-run", "--message-format=json-render-diagnostics"]
    messages = subprocess.check_output(["cargo", *build, *arguments], cwd=ROOT, env=env).splitlines()
    programs = [f"--object={path}" for message in messages if (path := json.loads(message).get("executable"))]
    statuses = [subprocess.call(["cargo", *run, *arguments], cwd=ROOT, env=env)]
    if not arguments:
        statuses.append(run_interop(env["LLVM_PROFILE_FILE"]))
    if any(statuses):
        print("some tests failed; the coverage includes the lines that they ran", file=sys.stderr)
    merged = counters / "merged.profdata"
    subprocess.check_call([profdata, "merge", "--sparse", "--failure-mode=all", "-o", merged, *counters.glob("*.profraw")])
    export = [cov, "export", "--format=lcov", "--skip-functions", f"--instr-profile={merged}", *programs, "--sources"]
    OUT.write_bytes(subprocess.check_output(export + [str(ROOT / package / "src") for package in PACKAGES]))
    return OUT.read_text()


def run_interop(counters: str) -> int:
    """Runs the tests of the integrations. They clear the environment of `orc`, so a script names the counters."""
    with tempfile.TemporaryDirectory() as folder:
        # Some tests start the program as another user, or show only its folder to a sandbox.
        os.chmod(folder, 0o755)
        program = shlex.quote(shutil.copy(OUT.parent / "debug/orc", folder))
        wrapper = pathlib.Path(folder, "orc.sh")
        wrapper.write_text(f'#!/bin/sh\nLLVM_PROFILE_FILE={shlex.quote(counters)} exec {program} "$@"\n')
        wrapper.chmod(0o755)
        return subprocess.call(["make", "interop", f"ORC_BIN={wrapper}"], cwd=ROOT)


def is_test(path):
    return path.name in ("tests.rs", "golden.rs") or path.name.endswith("_tests.rs") or "tests" in path.parts


def last_line(path):
    """Returns the line where production code ends, assuming that the test module comes last in the file."""
    lines = path.read_text().splitlines()
    pairs = enumerate(zip(lines, lines[1:]), start=1)
    tests = (number for number, (one, next_) in pairs if one == "#[cfg(test)]" and next_.startswith("mod ") and next_.endswith("{"))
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
