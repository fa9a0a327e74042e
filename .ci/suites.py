"""Runs `.orc/ci.yaml` of the current folder on a temporary cluster, and prints the log of each suite.

    ORC_BIN=target/debug/orc PYTHONPATH=tools python3 .ci/suites.py [RECORD [SUITE...]]

The cluster is the program under test, so a green run is not enough: each suite below must have passed in it.
With the file RECORD, `tiers.py` may leave suites out, unless ALL_SUITES is set. ELAPSED_S is the time that CI has
taken so far. With the names of suites, only those run.
"""

import os
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from nodes import Cluster
from processes import Failed, temporary_processes
from tiers import record_passed, suites_to_defer, suites_to_skip

WITH_REPORTS = (
    "conformance", "contract", "install-ci", "interfaces", "interop", "test-build", "test-ci", "test-dashboard",
    "test-js", "test-kubernetes", "test-packages", "test-python",
)  # fmt: skip
SUITES = (*WITH_REPORTS, "chaos-pipelines", "chaos-smoke", "histories", "laws-ci", "licenses", "lint", "sim-ci")
# The suites load the machine fully. A stall must not count as the loss of the worker, which would repeat a suite.
SETTINGS = {"cluster.components.disconnectGrace": "10m", "task-logs.bytes-per-run": "256MiB"}
NOT_PASSED = {"MAKEFLAGS", "PWD", "PYTHONPATH", "TMPDIR"}
RUN_S_MAX = 130 * 60  # longer than the timeout of the workflow
POLL_S = 2


def main(record: Path | None, only: set[str]) -> int:
    elapsed_s = int(os.environ.get("ELAPSED_S", "0"))
    skipped: set[str] = set()
    if only:
        skipped = set(SUITES) - only
    elif record and not os.environ.get("ALL_SUITES"):
        if deferred := suites_to_defer(record, elapsed_s):
            print(f"CI: WARNING: no time for these changed suites, which stay due: {', '.join(sorted(deferred))}")
        skipped = suites_to_skip(record, elapsed_s) | deferred
    if skipped:
        print(f"CI: `.ci/run --all` also runs {', '.join(sorted(skipped))}", flush=True)
    with temporary_processes() as processes, Cluster(processes, settings=SETTINGS) as cluster:
        flags = ["--allow=run", f"--slots={len(SUITES)}", f"--workspaces={cluster.folder}/workspaces"]
        cluster.start_worker("ci", *flags, *variable_flags())
        values = {"target": cluster.binary.parents[1], "source": Path.cwd(), "skip": ",".join(sorted(skipped))}
        inputs = [word for name, value in values.items() for word in ("-i", f"{name}={value}")]
        run, items = follow(cluster, cluster.orc("run", ".orc/ci.yaml", *inputs, "--quiet").strip())
    faults = {suite: fault_of(suite, items.get(suite)) for suite in sorted({*SUITES, *only, *items} - skipped)}
    if record:
        record_passed(record, {suite: not fault for suite, fault in faults.items()})
    errors = [f"{suite} {fault}" for suite, fault in faults.items() if fault]
    if run["status"] != "completed" and all(item["status"] != "failed" for item in items.values()):
        errors.append(f"the run ended as {run['status']}: {run.get('error')}")
    for error in errors:
        print(f"error: {error}")
    return 1 if errors else 0


def variable_flags() -> list[str]:
    """The suites get the caller's variables, such as the settings of package managers."""
    names = [name for name in os.environ if re.fullmatch(r"(?!ORC_)[A-Za-z]\w*", name) and name not in NOT_PASSED]
    if cache := os.environ.get("ORC_CACHE"):
        # A worker passes on no variable that begins with ORC_, but make does.
        names.append("MAKEFLAGS=ORC_CACHE=" + os.path.abspath(cache).replace(" ", "\\ "))
    # Some tests run servers under other accounts, which cannot enter the cluster's folder.
    return [f"--env={name}" for name in [*names, f"TMPDIR={tempfile.gettempdir()}"]]


def follow(cluster: Cluster, run_id: str) -> tuple[Any, dict[str, Any]]:
    """Returns the ended run, and the item of each suite that was executed."""
    items: dict[str, Any] = {}
    counts: dict[str, int] = {}
    deadline = time.monotonic() + RUN_S_MAX
    while time.monotonic() < deadline:
        time.sleep(POLL_S)
        cluster.processes.check_alive()
        run = cluster.call("GET", f"/runs/{run_id}")
        for item in ended_items(cluster, run, counts):
            if (suite := item["value"]["suite"]) not in items:
                items[suite] = item
                if item["status"] == "completed" and not item.get("output"):
                    continue
                seconds = cluster.call("GET", f"/runs/{item['runId']}")["durationMs"] // 1000
                print(cluster.orc("runs", "logs", item["runId"], "--quiet"), end="")
                print(f"CI: {suite} {item['status']} after {seconds} s", flush=True)
        if run.get("endedAt"):
            return run, items
    raise Failed(f"the run did not end within {RUN_S_MAX} s")


def ended_items(cluster: Cluster, run: Any, counts: dict[str, int]) -> Iterator[Any]:
    """Reads the items of each step whose number of ended items differs from `counts`."""
    for step in run["steps"]:
        if step.get("items") and counts.get(step["id"], 0) != step["items"]["ended"]:
            counts[step["id"]] = step["items"]["ended"]
            items = cluster.call("GET", f"/runs/{run['id']}/steps/{step['id']}/items")["items"]
            yield from (item for item in items if item.get("runId") and item["status"] not in ("pending", "running"))


def fault_of(suite: str, item: Any) -> str | None:
    if suite not in SUITES:
        return "is missing from the list in .ci/suites.py"
    if item and item.get("error"):
        return f"failed: {item['error']['message']}"
    if not item or (item.get("output") or {}).get("exitCode") != 0:
        return "did not run: check its step in .orc/ci.yaml"
    report = item["output"].get("testReport")
    if suite in WITH_REPORTS and (not report or report["total"] == report["skipped"]):
        return "reported no executed test"
    if report and report["failed"]:
        return f"exited with 0, but {report['failures'][0]['name']} failed"
    return None


if __name__ == "__main__":
    try:
        sys.exit(main(Path(sys.argv[1]) if sys.argv[1:] else None, set(sys.argv[2:])))
    except Failed as error:
        sys.exit(f"error: {error}")
