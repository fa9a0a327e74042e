"""Generates clients from the document with two outside tools, and runs the programs of `clients/` with them."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import document
from nodes import Cluster
from processes import environment


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return shutil.copytree(Path(__file__).with_name("clients"), tmp_path / "clients")


def test_a_typescript_client_starts_awaits_and_lists_runs(cluster: Cluster, folder: Path) -> None:
    tools = folder / "node_modules/.bin"
    run(folder, "npm", "ci", "--include=dev", "--prefer-offline", "--no-audit", "--no-fund")
    run(folder, tools / "openapi-typescript", document.PATH, "--output", "schema.d.ts")
    run(folder, tools / "tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "runs.mts")
    check_program(cluster, "typescript", folder, "node", "runs.mjs")


def test_a_python_client_starts_awaits_and_lists_runs(cluster: Cluster, folder: Path) -> None:
    install = Path(__file__).resolve().parents[2] / "tools/python_env.sh"
    tools = run(folder, "env", f"ORC_REQUIREMENTS={folder}/requirements.txt", install).stdout.strip()
    options = ["--config=python.yaml", "--meta=none", "--output-path=generated"]
    done = run(folder, f"{tools}/openapi-python-client", "generate", "--path", document.PATH, *options)
    # The generator leaves out the parts that it warns of. It knows neither YAML, PEM, SVG nor lines of JSON.
    warnings = re.findall(r"^(?:WARNING|Unable).*\s+.*", done.stdout + done.stderr, re.MULTILINE)
    assert [text for text in warnings if not re.search("application/(yaml|x-pem-file|x-ndjson)|image/svg", text)] == []
    check_program(cluster, "python", folder, f"{tools}/python", "runs.py")


def test_no_response_has_a_closed_list_of_values() -> None:
    whole = json.loads(document.PATH.read_text(encoding="utf-8"))
    parts = {operation.id: operation.definition["responses"] for operation in document.operations(whole)}
    pending = list(parts)
    while pending:
        for kind, name in re.findall(r'"#/components/(\w+)/([^"]+)"', json.dumps(parts[pending.pop()])):
            if (place := f"{kind}/{name}") not in parts:
                parts[place] = whole["components"][kind][name]
                pending.append(place)
    assert "schemas/RunStatus" in parts
    assert [place for place, part in parts.items() if re.search('"(enum|const)":', json.dumps(part))] == []


def check_program(cluster: Cluster, workflow: str, folder: Path, *command: str) -> None:
    cluster.call("POST", "/workflows", {"name": workflow, "steps": [{"id": "gate", "condition": "true"}]})
    seen = json.loads(run(folder, *command, cluster.urls[0], workflow).stdout)
    runs = {each["id"]: "completed" for each in cluster.call("GET", f"/runs?workflow={workflow}")["items"]}
    assert len(runs) == 2
    assert seen == {"awaited": runs, "listed": runs, "later": "hibernating"}


def run(folder: Path, *command: str | Path) -> subprocess.CompletedProcess[str]:
    variables = environment() | {"REDOCLY_TELEMETRY": "off"}
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done
