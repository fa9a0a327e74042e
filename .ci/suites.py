"""Runs every suite of `sizes.py` on the checkout in the current folder, and ends with a table of the results.

    PYTHONPATH=tools python3 .ci/suites.py [--all RECORD]

The tests of the workspace run first. The program that they have built then runs `.orc/ci.yaml` on a temporary cluster.
That cluster is the program under test, so a green run is not enough: each suite must have passed in it.
With --all, the suites have their full sizes, and the file RECORD lets an interrupted or failed run resume.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from nodes import Cluster
from passes import Passes
from processes import Failed, temporary_processes
from results import NOT_RUN, Result, Results
from sizes import command_of, sizes

BEFORE_THE_CLUSTER = ("test", "test-timed")
WITH_REPORTS = (
    "agent-team", "conformance", "contract", "install-ci", "interfaces", "interop", "test-build", "test-ci",
    "test-dashboard", "test-demo", "test-js", "test-kubernetes", "test-packages", "test-python",
)  # fmt: skip
# The suites load the machine fully. A stall must not count as the loss of the worker, which would repeat a suite.
SETTINGS = {"cluster.components.disconnectGrace": "10m", "task-logs.bytes-per-run": "256MiB"}
# The variables that say where programs, caches and packages are. Any other, such as ONLY or SEED, could shrink a suite.
MACHINE_VARIABLES = re.compile(
    r"PATH|HOME|USER|LANG|TERM|TMPDIR|ORC_BIN|ORC_CACHE|CHROMIUM|GITEA|OLDEST|JAVA_HOME|CC|CXX|RUSTFLAGS"
    r"|(LD_LIBRARY|LIBCLANG|PKG_CONFIG)_PATH|PYTHON(DONTWRITEBYTECODE|UNBUFFERED)?"
    r"|(CARGO|CONDA|COREPACK|MAMBA|MAVEN|NPM|npm|PIP|PYENV|ROCKSDB|RUST|RUSTC|RUSTUP|SCCACHE|XDG)_\w+"
    r"|\w+_(PROXY|proxy|CA_BUNDLE|CA_CERTS|CAINFO)|SSL_CERT_\w+"
)
RUN_S_MAX = 9 * 3600  # longer than the timeout of the workflow
POLL_S = 2


def main(record: Path | None) -> int:
    for name in [name for name in os.environ if not MACHINE_VARIABLES.fullmatch(name)]:
        del os.environ[name]
    os.environ["CI"] = "true"  # A test that lacks a tool then fails instead of being skipped.
    passes = Passes(record) if record else None
    results, errors = Results(sizes(is_full=bool(record)), passes), []
    try:
        run_workspace_tests(results)
        run_workflow(results, is_full=bool(record))
    except Failed as error:
        errors.append(str(error))
    except KeyboardInterrupt:
        errors.append("the run was interrupted")
    errors += results.errors()
    print("", *(f"error: {error}" for error in errors), results.table(), sep="\n")
    if passes and not errors:
        passes.forget()
    return 1 if errors else 0


def run_workspace_tests(results: Results) -> None:
    for suite in BEFORE_THE_CLUSTER:
        if not results.has_passed(suite):
            began = time.monotonic()
            code = subprocess.run(command_of(suite, results.sizes[suite]), check=False).returncode
            results.add(suite, Result(round(time.monotonic() - began), f"exited with {code}" if code else None))


def run_workflow(results: Results, is_full: bool) -> None:
    # With ORC_BIN, make would build nothing.
    if subprocess.run(["make", "ci-programs", "ORC_BIN="], check=False).returncode != 0:
        raise Failed("the programs for the other suites were not built")
    with temporary_processes() as processes, Cluster(processes, settings=SETTINGS) as cluster:
        flags = ["--allow=run", f"--slots={len(results.sizes)}", f"--workspaces={cluster.folder}/workspaces"]
        cluster.start_worker("ci", *flags, *variable_flags())
        values = {
            "target": cluster.binary.parents[1],
            "source": Path.cwd(),
            "full": str(is_full).lower(),
            "passed": ",".join(filter(results.has_passed, results.sizes)),
        }
        inputs = [word for name, value in values.items() for word in ("-i", f"{name}={value}")]
        follow(cluster, cluster.orc("run", ".orc/ci.yaml", *inputs, "--quiet").strip(), results)


def variable_flags() -> list[str]:
    names = [name for name in os.environ if not name.startswith("ORC_")]
    if cache := os.environ.get("ORC_CACHE"):
        # A worker passes on no variable that begins with ORC_, but make does.
        names.append("MAKEFLAGS=ORC_CACHE=" + os.path.abspath(cache).replace(" ", "\\ "))
    # Some tests run servers under other accounts, which cannot enter the cluster's folder.
    return [f"--env={name}" for name in [*names, f"TMPDIR={tempfile.gettempdir()}"]]


def follow(cluster: Cluster, run_id: str, results: Results) -> None:
    """Prints the log of each suite when it ends, and adds its result."""
    items: dict[str, Any] = {}
    counts: dict[str, int] = {}
    deadline = time.monotonic() + RUN_S_MAX
    while time.monotonic() < deadline:
        time.sleep(POLL_S)
        cluster.processes.check_alive()
        cluster.processes.reap_orphans()
        run = cluster.call("GET", f"/runs/{run_id}")
        for item in ended_items(cluster, run, counts):
            is_skipped = item["status"] == "completed" and not item.get("output")
            if not is_skipped and item["runId"] not in items:
                items[item["runId"]], suite = item, item["value"]["suite"]
                seconds = cluster.call("GET", f"/runs/{item['runId']}")["durationMs"] // 1000
                print(cluster.orc("runs", "logs", item["runId"], "--quiet"), end="")
                fault = fault_of(suite, item) if suite in results.sizes else "is missing from .ci/sizes.py"
                results.add(suite, Result(seconds, fault, count_tests(item)))
        if run.get("endedAt"):
            if run["status"] != "completed" and all(item["status"] != "failed" for item in items.values()):
                raise Failed(f"the run ended as {run['status']}: {run.get('error')}")
            return
    raise Failed(f"the run did not end within {RUN_S_MAX} s")


def ended_items(cluster: Cluster, run: Any, counts: dict[str, int]) -> Iterator[Any]:
    """Reads the items of each step whose number of ended items differs from `counts`."""
    for step in run["steps"]:
        if step.get("items") and counts.get(step["id"], 0) != step["items"]["ended"]:
            counts[step["id"]] = step["items"]["ended"]
            items = cluster.call("GET", f"/runs/{run['id']}/steps/{step['id']}/items")["items"]
            yield from (item for item in items if item.get("runId") and item["status"] not in ("pending", "running"))


def fault_of(suite: str, item: Any) -> str | None:
    if item.get("error"):
        # The message goes on with the end of the log, which has been printed.
        return f"failed: {item['error']['message'].splitlines()[0]}"
    if (item.get("output") or {}).get("exitCode") != 0:
        return NOT_RUN
    report = item["output"].get("testReport")
    if suite in WITH_REPORTS and (not report or report["total"] == report["skipped"]):
        return "reported no executed test"
    if report and report["failed"]:
        return f"exited with 0, but {report['failures'][0]['name']} failed"
    return None


def count_tests(item: Any) -> str:
    if report := (item.get("output") or {}).get("testReport"):
        return f"({report['total']} tests" + (f", {report['skipped']} skipped)" if report["skipped"] else ")")
    return ""


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Runs every suite of CI.")
    parser.add_argument("--all", type=Path, metavar="RECORD", help="in the full sizes, resuming from this file")
    sys.exit(main(parser.parse_args().all))
