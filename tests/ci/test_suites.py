"""Runs .ci/suites.py on the real .orc/ci.yaml, with a Makefile whose suites end at once."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

import sizes
from commits import commit
from nodes import Cluster

ROOT = Path(__file__).resolve().parents[2]
WORKFLOW = (ROOT / ".orc/ci.yaml").read_text()
# Each suite adds its name and its variables to the file `calls` beside the clone.
MAKEFILE = """
report = mkdir -p $(REPORTS) && echo '<testsuite><testcase name="planted">$1</testcase></testsuite>' >$(REPORTS)/a.xml
note = echo $@ $(sort $(MAKEOVERRIDES)) $$ONLY $$CI >>{calls}
Makefile: ;
test test-timed: ; $(note)
ci-programs: ; mkdir -p target/debug; touch target/debug/orc
%: ; $(note); test -e "$$ORC_BIN" && test "$$(git branch --show-current)" = main && $(call report,)
"""
EARLIER = "passed in an earlier run on the same files"


@dataclass
class Outcome:
    errors: list[str]
    # The size and the result of each suite in the table.
    rows: dict[str, tuple[str, str]]
    # What make has received for each suite.
    calls: dict[str, str]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "clone"


def test_every_suite_runs_in_the_size_of_the_table_whatever_the_caller_has_set(folder: Path) -> None:
    clone(folder)
    commit(folder)
    (folder / "uncommitted").touch()
    outcome = run(folder, ONLY="postgres", CI="false")
    assert outcome.errors == []
    assert outcome.calls.keys() == outcome.rows.keys() == {*sizes.SHORT, *sizes.long_suites(0)}
    assert all(result.startswith("passed") for _, result in outcome.rows.values())
    assert (outcome.rows["sim"][0], outcome.calls["sim"]) == ("seeds 7 to 9", "ARGS=--again FROM=7 SEEDS=3 true")
    assert outcome.calls["test"] == outcome.calls["test-js"] == "true"


def test_a_failed_test_is_named_and_later_suites_still_run(folder: Path) -> None:
    outcome = run(clone(folder, "contract: ; $(call report,<failure/>); false\ntest-timed: ; false"))
    contract, timed = outcome.errors
    assert contract.startswith("contract failed: test planted failed")
    assert timed == "test-timed exited with 2"
    failed = {suite for suite, (_, result) in outcome.rows.items() if not result.startswith("passed")}
    assert failed == {"contract", "test-timed"}


def test_a_green_run_fails_unless_each_suite_has_tested(folder: Path) -> None:
    rules = "contract: ;\ninterop: ; $(call report,<skipped/>)\nconformance: ; $(call report,<failure/>)"
    workflow = WORKFLOW.replace("chaos-smoke", "unlisted").replace(
        "- id: offline", "- id: offline\n        if: matrix.suite != 'lint'"
    )
    outcome = run(clone(folder, rules, workflow))
    assert outcome.errors == [
        "chaos-smoke did not run",
        "conformance failed: test planted failed, although the script's exit code is 0",
        "contract reported no executed test",
        "interop reported no executed test",
        "lint did not run",
        "unlisted is missing from .ci/sizes.py",
    ]
    assert outcome.rows["lint"][1] == "DID NOT RUN"


def test_a_failed_build_ends_with_the_table(folder: Path) -> None:
    outcome = run(clone(folder, "ci-programs: ; false"))
    assert outcome.errors[0] == "the programs for the other suites were not built"
    assert {suite for suite, (_, result) in outcome.rows.items() if result != "DID NOT RUN"} == {"test", "test-timed"}


def test_a_full_run_resumes_only_from_its_own_passes_on_the_same_files(folder: Path, tmp_path: Path) -> None:
    record, repaired = tmp_path / "record", tmp_path / "repaired"
    fails = f"test-timed laws-real: ; $(note); test -e {repaired}"
    tests_nothing = f"interop: ; $(note); $(call report,$(if $(wildcard {repaired}),,<skipped/>))"
    clone(folder, f"{fails}\n{tests_nothing}")
    failing = {"interop", "laws-real", "test-timed"}

    first = run(folder, "--all", record)
    assert {error.split()[0] for error in first.errors} == failing
    assert first.calls.keys() == {*sizes.SHORT, *sizes.ONLY_FULL, *sizes.long_suites(0)}
    assert first.calls["sim"] == "ARGS=--again FROM=1 SEEDS=48 true"

    repaired.touch()
    second = run(folder, "--all", record)
    assert (second.errors, second.calls.keys()) == ([], failing)
    assert {suite for suite, (_, result) in second.rows.items() if result != EARLIER} == failing
    assert not record.exists(), "a complete run leaves nothing to resume"


def test_a_connected_repository_builds_its_own_programs(folder: Path, tmp_path: Path) -> None:
    with Cluster(tmp_path / "cluster", access=True) as cluster:
        cluster.start_worker("ci", "--allow=run", f"--workspaces={tmp_path}/workspaces")
        cluster.orc("repo", "add", clone(folder), "--name=orc", "--poll=5s")
        cluster.orc("runs", "watch", "@last")
    assert take_calls(folder).keys() == {*sizes.SHORT, *sizes.long_suites(0)}


def clone(folder: Path, rules: str = "", workflow: str = WORKFLOW) -> Path:
    for name, text in {
        ".gitignore": "reports\ntarget\n",
        ".orc/ci.yaml": workflow,
        ".ci/sizes.py": (ROOT / ".ci/sizes.py").read_text(),
        "Makefile": f"{MAKEFILE.format(calls=folder.with_name('calls'))}{rules}\n",
    }.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    (folder / ".ci/sizes.py").chmod(0o755)
    commit(folder)
    return folder


def run(folder: Path, *arguments: Path | str, **variables: str) -> Outcome:
    command = [sys.executable, ROOT / ".ci/suites.py", *arguments]
    environment = os.environ | {"PYTHONPATH": str(ROOT / "tools")} | variables
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=300, check=False)
    summary = done.stdout.rpartition("\n\n")[2]
    head, table = re.split(r"^suite +size +seconds +result\n", summary, flags=re.MULTILINE)
    errors = [line.removeprefix("error: ") for line in head.splitlines()]
    assert done.returncode == bool(errors), done.stderr
    rows = [re.split(" {2,}", line) for line in table.splitlines()]
    return Outcome(errors, {row[0]: (row[1], row[-1]) for row in rows}, take_calls(folder))


def take_calls(folder: Path) -> dict[str, str]:
    file = folder.with_name("calls")
    calls = [line.partition(" ")[::2] for line in file.read_text().splitlines()]
    file.unlink()
    assert len(dict(calls)) == len(calls), "a suite ran twice"
    return dict(calls)
