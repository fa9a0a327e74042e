"""Runs the curl example of every operation against three nodes, and checks each response against the document."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import jsonschema_rs
import pytest

import document
import resources
from document import Json, Operation
from nodes import Cluster
from processes import PATIENCE, until

DOCUMENT = json.loads(document.PATH.read_text(encoding="utf-8"))
document.forbid_undocumented_fields(DOCUMENT)
document.forbid_undocumented_values(DOCUMENT)

# Other examples need the versions 1 and 2 of the workflow, and all three nodes.
LAST = ["deleteWorkflow", "removeNode"]
# Only a node of `orc dev` accepts these. `node/tests/gateway/skipped_time.rs` tests them there.
ONLY_FOR_DEV = ["advanceClusterTime"]
OPERATIONS = sorted(document.operations(DOCUMENT), key=lambda operation: operation.id in LAST)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    # No stall of the machine may start an election, because the examples do not retry.
    settings = resources.SETTINGS | {"raft.election-min": "4s", "raft.election-max": "5s"}
    with Cluster(tmp_path_factory.mktemp("cluster"), size=3, access=True, settings=settings) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def prepared(cluster: Cluster) -> resources.Resources:
    return resources.Resources(cluster.urls[0], cluster.admin_token, str(cluster.ca))


@pytest.mark.parametrize("operation", OPERATIONS, ids=lambda operation: operation.id)
def test_the_example_succeeds_with_the_documented_response(
    operation: Operation, cluster: Cluster, prepared: resources.Resources, tmp_path: Path
) -> None:
    status, media_type, body = run_example(operation, cluster, prepared.prepare(operation), tmp_path)

    if operation.id in ONLY_FOR_DEV:
        assert (status, json.loads(body)["code"]) == ("409", "INVALID_TRANSITION")
        return
    assert int(status) < 400, body
    assert status in operation.definition["responses"]
    content = operation.definition["responses"][status].get("content", {})
    assert media_type in content if content else media_type is None
    if media_type == "application/json":
        validate(json.loads(body), content[media_type]["schema"])


def test_a_node_serves_the_document_without_a_token(cluster: Cluster) -> None:
    command = ["curl", "--silent", "--fail", "--cacert", cluster.ca, f"{cluster.urls[0]}/api/v1/openapi.json"]
    served = subprocess.run(command, capture_output=True, timeout=PATIENCE, check=True).stdout
    assert served == document.PATH.read_bytes()


def run_example(
    operation: Operation, cluster: Cluster, variables: dict[str, str], folder: Path
) -> tuple[str, str | None, bytes]:
    """Returns the status, the media type and the body."""
    (folder / "files.tar").write_bytes(resources.archive())
    options = ["silent", "show-error", "noproxy = *", f'cacert = "{cluster.ca}"', "dump-header = head"]
    has_credential = "Authorization" in operation.example or "--cookie" in operation.example
    if not has_credential and operation.definition["security"]:
        options.append(f'header = "Authorization: Bearer {cluster.admin_token}"')
    (folder / ".curlrc").write_text("\n".join(options))
    command = ["bash", "-uc", "exec " + operation.example.replace(document.SERVER, cluster.urls[0])]
    environment = {**variables, "PATH": os.environ["PATH"], "CURL_HOME": str(folder)}
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE) as curl:
        try:
            if "--no-buffer" in operation.example:
                until("the head of the stream", lambda: read_head(folder))
                curl.kill()
            body = curl.communicate(timeout=PATIENCE)[0]
        finally:
            curl.kill()
    status_line, *lines = read_head(folder).lower().splitlines()
    headers = dict(line.split(": ", 1) for line in lines if line)
    media_type = headers["content-type"].split(";")[0] if "content-type" in headers else None
    return status_line.split()[1], media_type, body


def read_head(folder: Path) -> str:
    """The status line and the headers, or nothing if they are incomplete."""
    head = (folder / "head").read_text() if (folder / "head").exists() else ""
    return head if head.endswith("\n\n") else ""


def validate(value: object, schema: Json) -> None:
    jsonschema_rs.Draft202012Validator({**schema, "components": DOCUMENT["components"]}).validate(value)
