"""Runs `make demo-agents` as a user does, and checks its effects on Gitea and in the cluster."""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from demo_agents.story import OLD_TEMPLATE, RED_TEST
from nodes import program
from processes import call, until

ROOT = Path(__file__).resolve().parents[2]
WITHIN_S = 300


@dataclass
class Demo:
    make: subprocess.Popen[bytes]
    log: Path
    temporary: Path

    def prints(self, pattern: str) -> str:
        until(pattern, lambda: re.search(pattern, self.log.read_text()) or self.make.poll() is not None, WITHIN_S, 0.2)
        found = re.findall(pattern, self.log.read_text())
        assert found, self.log.read_text()
        return str(found[0])

    def assert_nothing_is_left(self) -> None:
        assert list(self.temporary.iterdir()) == []
        assert self.processes() == []

    def processes(self) -> list[int]:
        found = []
        for variables in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                if f"TMPDIR={self.temporary}".encode() in variables.read_bytes():
                    found.append(int(variables.parent.name))
        return found


@pytest.fixture(scope="module")
def unattended(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Demo]:
    """Runs beside the demo with a person, because both mostly wait."""
    # The user's own proxy and model must play no part.
    unusable = dict.fromkeys(["http_proxy", "HTTP_PROXY", "ANTHROPIC_BASE_URL"], "no address")
    with started(tmp_path_factory.mktemp("unattended"), UNATTENDED="1", **unusable) as demo:
        yield demo


@pytest.mark.usefixtures("unattended")
def test_a_late_rejection_reaches_the_agent_and_the_demo_stays_until_ctrl_c(tmp_path: Path) -> None:
    # A person usually answers after the worker has stopped the waiting agent.
    with started(tmp_path, ORC_ASK_GRACE_MS="1") as demo:
        cluster = demo.prints(r"Dashboard +(http://127\.0\.0\.1:\d+)/ui/") + "/api/v1"
        repository = demo.prints(r"Repository +(http://127\.0\.0\.1:\d+)/") + "/api/v1/repos/dev/scripted-shop"
        demo.prints("YOUR TURN")
        [approval] = get(f"{cluster}/approvals")["items"]
        log = f"{cluster}/runs/{approval['runId']}/logs"
        until("the agent is stopped", lambda: "gave up its slot" in str(get(log)))
        call("POST", f"{cluster}/approvals/{approval['id']}/reject", {})
        demo.prints("Ctrl-C ends the demo")

        pulls = get(f"{repository}/pulls?state=all")
        assert [(pull["merged"], "is scripted" in pull["body"]) for pull in pulls] == [(True, True)] * 3
        assert get(f"{repository}/issues?state=open") == []
        files = {file["name"] for file in get(f"{repository}/contents")}
        assert {"test_tax.py", "shipping.py", "receipt.py", OLD_TEMPLATE} <= files
        rows = sorted(get(f"{cluster}/agent-work")["items"], key=lambda row: row["number"])
        assert [row["rounds"] for row in rows] == [1, 2, 1, 1]
        assert all(row["costUsd"] > 0 and not row["isCostGuessed"] for row in rows)
        assert "scripted model" in rows[0]["title"]

        assert demo.processes()
        os.killpg(demo.make.pid, signal.SIGINT)
        demo.make.wait(WITHIN_S)
        demo.prints("The demo has stopped")
        demo.assert_nothing_is_left()


def test_without_a_person_the_demo_lands_all_tasks_and_ends(unattended: Demo) -> None:
    assert unattended.make.wait(WITHIN_S) == 0, unattended.log.read_text()
    for pattern in ("THE MODEL IS SCRIPTED", f"is red.*{RED_TEST}", "the demo allows it", "demo passed"):
        unattended.prints(pattern)
    assert unattended.log.read_text().count(" is merged") == 3
    unattended.assert_nothing_is_left()


@pytest.mark.parametrize(
    ("hidden", "gitea", "advice"),
    [("bwrap", "", "sudo apt-get install bubblewrap"), ("", "/missing/gitea", "GITEA names /missing/gitea")],
)
def test_a_missing_program_is_named(tmp_path: Path, hidden: str, gitea: str, advice: str) -> None:
    for name in {"bwrap", "git", "perl", "true"} - {hidden}:
        (tmp_path / name).symlink_to(shutil.which(name) or name)
    variables = {"PATH": str(tmp_path), "PYTHONPATH": str(ROOT / "tools"), "GITEA": gitea}
    command = [sys.executable, "-B", "-m", "demo_agents"]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=WITHIN_S, check=False)
    assert done.returncode == 1
    assert advice in done.stderr


@contextmanager
def started(folder: Path, **variables: str) -> Iterator[Demo]:
    # Under root, Gitea has another account, which cannot enter the folders of pytest.
    with tempfile.TemporaryDirectory(prefix="orc-demo-") as temporary, (folder / "demo.log").open("wb") as log:
        os.chmod(temporary, 0o755)
        make = subprocess.Popen(
            ["make", "demo-agents", f"ORC_BIN={program()}"],
            cwd=ROOT,
            env=os.environ | variables | {"TMPDIR": temporary},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            process_group=0,
            # A shell starts its background jobs with this signal ignored.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509
        )
        try:
            yield Demo(make, Path(log.name), Path(temporary))
        finally:
            make.terminate()
            make.wait(WITHIN_S)


def get(url: str) -> Any:
    return call("GET", url, within=WITHIN_S)
