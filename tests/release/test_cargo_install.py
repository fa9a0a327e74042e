"""Installs the current commit with the command of the manual, and runs a repository's CI with that program."""

import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from first_commit import check_commit, commit_command
from nodes import Cluster
from pages import ROOT
from processes import environment


def test_cargo_installs_a_program_that_names_its_commit_and_tests_a_repository(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    prefix = Path(os.environ["CARGO_INSTALL_ROOT"])
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True).strip()
    [command] = re.findall(r"\$ (cargo install .*)", (ROOT / "docs/operations/install.md").read_text())
    words = [ROOT.as_uri() if "://" in word else word for word in command.split()]
    monkeypatch.delenv("CARGO_TARGET_DIR", raising=False)
    subprocess.run(words, cwd=tmp_path, check=True)

    monkeypatch.setenv("ORC_BIN", str(prefix / "bin/orc"))
    with Cluster(tmp_path, access=True) as cluster:

        def run(script: str) -> str:
            variables = environment() | cluster.variables()
            return subprocess.check_output(script, shell=True, cwd=tmp_path, env=variables, text=True)

        cluster.start_worker("worker", "--allow", "echo,run", "--workspaces", tmp_path / "workspaces")
        folder = str(tmp_path / "shop")
        check_commit(run, shlex.quote(str(cluster.binary)), run(commit_command(folder=folder)), folder)
        assert "Completed" in cluster.orc("run", ROOT / "examples/data-processing.yaml", "--watch")
        assert json.loads(cluster.orc("version", "-o", "json"))["commit"] == commit
