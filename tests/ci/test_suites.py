"""Runs .ci/suites.py on the real .orc/ci.yaml, with a Makefile whose suites end at once."""

import json
import os
import subprocess
import sys
from pathlib import Path

from nodes import Cluster

ROOT = Path(__file__).resolve().parents[2]
WORKFLOW = (ROOT / ".orc/ci.yaml").read_text()
MAKEFILE = """
report = mkdir -p $(REPORTS) && echo '<testsuite><testcase name="planted">$1</testcase></testsuite>' >$(REPORTS)/a.xml
Makefile: ;
test test-timed ci-programs: ; mkdir -p target/debug; touch target/debug/orc
%: ; test -e "$$ORC_BIN" && test "$$(git branch --show-current)" = main && $(call report,)
"""


def test_passing_suites_pass(tmp_path: Path) -> None:
    assert errors_of(clone(tmp_path)) == []


def test_a_failed_test_is_named_and_later_suites_still_run(tmp_path: Path) -> None:
    (error,) = errors_of(clone(tmp_path, "contract: ; $(call report,<failure/>); false"))
    assert error.startswith("contract failed: test planted failed")


def test_a_green_run_fails_unless_each_suite_has_tested(tmp_path: Path) -> None:
    rules = "contract: ;\ninterop: ; $(call report,<skipped/>)\nconformance: ; $(call report,<failure/>)"
    workflow = WORKFLOW.replace("chaos-smoke", "unlisted").replace(
        "- id: offline", "- id: offline\n        if: matrix.suite != 'lint'"
    )
    assert errors_of(clone(tmp_path, rules, workflow)) == [
        "chaos-smoke did not run: check its step in .orc/ci.yaml",
        "conformance failed: test planted failed, although the script's exit code is 0",
        "contract reported no executed test",
        "interop reported no executed test",
        "lint did not run: check its step in .orc/ci.yaml",
        "unlisted is missing from the list in .ci/suites.py",
    ]


def test_the_second_tier_runs_in_its_turn_after_a_change_and_after_a_failure(tmp_path: Path) -> None:
    folder, record = clone(tmp_path / "clone", "lint contract test-dashboard: ; false"), tmp_path / "record"
    assert [error.split()[0] for error in errors_of(folder, record)] == ["contract", "lint"]
    (folder / "ui").write_text("changed")
    commit(folder)
    assert [error.split()[0] for error in errors_of(folder, record)] == ["contract", "lint", "test-dashboard"]


def test_a_late_run_skips_the_turn_but_no_changed_suite(tmp_path: Path) -> None:
    folder, record = clone(tmp_path / "clone", "lint contract sim-ci test-dashboard: ; false"), tmp_path / "record"
    record.write_text('{"test-dashboard": "other content"}')
    assert [error.split()[0] for error in errors_of(folder, record, elapsed_s=3600)] == ["lint", "test-dashboard"]
    assert "sim-ci" in [error.split()[0] for error in errors_of(folder, record)]


def test_a_late_run_defers_slow_suites_after_a_wide_change_but_no_failed_one(tmp_path: Path) -> None:
    folder, record = clone(tmp_path / "clone", "contract laws-ci sim-ci: ; false"), tmp_path / "record"
    changed = dict.fromkeys(("histories", "laws-ci", "sim-ci", "test-js", "test-python"), "other content")
    record.write_text(json.dumps(changed | {"contract": None}))
    assert [error.split()[0] for error in errors_of(folder, record, elapsed_s=3600)] == ["contract", "laws-ci"]
    assert json.loads(record.read_text())["sim-ci"] == "other content"


def test_named_suites_run_alone_and_only_their_results_are_recorded(tmp_path: Path) -> None:
    folder, record = clone(tmp_path / "clone", "lint sim-ci: ; false"), tmp_path / "record"
    record.write_text('{"contract": null, "histories": null}')
    assert [error.split()[0] for error in errors_of(folder, record, "contract", "sim-ci", "typo")] == ["sim-ci", "typo"]
    assert {suite for suite, tree in json.loads(record.read_text()).items() if tree is None} == {"histories", "sim-ci"}


def test_a_connected_repository_builds_its_own_programs(tmp_path: Path) -> None:
    with Cluster(tmp_path / "cluster", access=True) as cluster:
        cluster.start_worker("ci", "--allow=run", f"--workspaces={tmp_path}/workspaces")
        cluster.orc("repo", "add", clone(tmp_path / "clone"), "--name=orc", "--poll=5s")
        cluster.orc("runs", "watch", "@last")
        assert "reports/chaos-pipelines" in cluster.orc("runs", "logs", "@last")


def clone(folder: Path, rules: str = "", workflow: str = WORKFLOW) -> Path:
    (folder / ".orc").mkdir(parents=True)
    (folder / ".orc/ci.yaml").write_text(workflow)
    (folder / "Makefile").write_text(f"{MAKEFILE}{rules}\n")
    commit(folder)
    return folder


def commit(folder: Path) -> None:
    for command in ("init -b main", "add .", "-c user.name=CI -c user.email=ci@example.test commit -m First"):
        subprocess.run(["git", *command.split()], cwd=folder, check=True, capture_output=True)


def errors_of(folder: Path, *arguments: Path | str, elapsed_s: int = 0) -> list[str]:
    command = [sys.executable, ROOT / ".ci/suites.py", *arguments]
    variables = os.environ | {"PYTHONPATH": str(ROOT / "tools"), "ALL_SUITES": "", "ELAPSED_S": str(elapsed_s)}
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, timeout=300, check=False)
    errors = [line.removeprefix("error: ") for line in done.stdout.splitlines() if line.startswith("error: ")]
    assert done.returncode == bool(errors), done.stderr
    return errors
