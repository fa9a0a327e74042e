"""Chooses the suites of the second tier for one run of CI. All other suites always run.

One group has its turn in each run, unless the run is late. A suite also runs if it has failed, or if its folders have
changed since it passed. After a wide change, a late run leaves the slow ones of those due.
"""

import json
import subprocess
from pathlib import Path

# The groups take about equally long.
GROUPS = (
    {"test-dashboard": "ui"},
    {
        "conformance": "client tests/conformance",
        "contract": "api tests/contract",
        "test-js": "client/js",
        "test-packages": "client tests/packages",
        "test-python": "client/python",
    },
    {
        "chaos-pipelines": "executors tests/src",
        "chaos-smoke": "raft tests/src",
        "histories": "domain",
        "install-ci": "deploy docker tests/install",
        "test-build": "tools tests/build",
        "test-kubernetes": "deploy/kubernetes tests/kubernetes",
    },
)
# These belong to every turn. A first build of the simulation takes a slow machine more than half an hour.
EACH_TURN = {
    "laws-ci": "actors domain workflow",
    "sim-ci": "actors domain gateway internal node raft runtime services tests/mutants tests/simulation workflow",
}
FOLDERS = {suite: folders.split() for group in (*GROUPS, EACH_TURN) for suite, folders in group.items()}
# The suites take about three times as long as the build and `make test`, so a later run cannot end within 45 minutes.
LATE_S = 12 * 60
# With more changed suites, a late run would exceed its 90 minutes. It then runs those that take under five minutes.
LATE_CHANGED_MAX = 4
QUICK = {"chaos-pipelines", "chaos-smoke", "laws-ci"}


def suites_to_skip(record: Path, elapsed_s: int) -> set[str]:
    """A machine without a record assumes that no folder has changed."""
    turn = EACH_TURN | GROUPS[int(git("rev-list", "--count", "HEAD")) % len(GROUPS)] if elapsed_s < LATE_S else {}
    return {suite for suite, passed in read(record).items() if suite not in turn and passed == content_of(suite)}


def suites_to_defer(record: Path, elapsed_s: int) -> set[str]:
    """A suite that has failed is never deferred."""
    changed = {suite for suite, passed in read(record).items() if passed not in (None, content_of(suite))}
    return changed - QUICK if elapsed_s >= LATE_S and len(changed) > LATE_CHANGED_MAX else set()


def record_passed(record: Path, results: dict[str, bool]) -> None:
    tested = {suite: content_of(suite) if results[suite] else None for suite in FOLDERS if suite in results}
    record.write_text(json.dumps(read(record) | tested))


def read(record: Path) -> dict[str, str | None]:
    known = json.loads(record.read_text()) if record.exists() else {}
    return {suite: known.get(suite, content_of(suite)) for suite in FOLDERS}


def content_of(suite: str) -> str:
    return git("ls-tree", "HEAD", *FOLDERS[suite])


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], text=True)
