"""Runs Schemathesis with its default checks over all operations of a real node, or with PART=1/3 over every third."""

import json
import os
import subprocess
import sys
from pathlib import Path

import document
import resources
from nodes import Cluster
from processes import environment

HERE = Path(__file__).resolve().parent


def test_schemathesis_finds_no_failure(tmp_path: Path) -> None:
    # These settings end polls and messages quickly.
    settings = resources.SETTINGS | {"cluster.componentTimeout": "1s", "cluster.components.messageTimeout": "50ms"}
    with Cluster(tmp_path / "cluster", access=True, settings=settings) as cluster:
        url = cluster.urls[0]
        variables = {
            "ORC_ADDR": url,
            "ORC_TOKEN": cluster.admin_token,
            "ORC_CA": str(cluster.ca),
            "SCHEMATHESIS_HOOKS": "hooks",
            "PYTHONPATH": os.pathsep.join([str(HERE), str(HERE.parents[1] / "tools")]),
        }
        command = [Path(sys.executable).with_name("schemathesis"), "--config-file", HERE / "schemathesis.toml"]
        command += ["run", document.PATH, "--url", url]
        command += ["--tls-verify", cluster.ca, "--header", f"Authorization: Bearer {cluster.admin_token}"]
        command += ["--seed", os.environ.get("SEED", "1"), "--max-examples", os.environ.get("EXAMPLES", "10")]
        if part := os.environ.get("PART"):
            number, count = map(int, part.split("/"))
            operations = document.operations(json.loads(document.PATH.read_text()))
            command += [f"--include-operation-id={operation.id}" for operation in operations[number - 1 :: count]]
        done = subprocess.run(command, cwd=tmp_path, env=environment() | variables, timeout=3600, check=False)
    assert done.returncode == 0
