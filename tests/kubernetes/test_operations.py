"""Follows the tasks in the manual's table."""

import pytest

from chart import Release
from orc_cluster import NODES, WORKERS
from processes import Failed

SCRIPT = {"name": "Script", "steps": [{"run": "true"}]}


def test_a_cluster_grows_and_shrinks(release: Release) -> None:
    release.install(nodes={"replicas": 1}, workers={"replicas": 0}, pools={"default": None})
    release.orc("state", "set", "kept", 7)
    release.upgrade(nodes={"replicas": 3})
    release.wait_for_nodes(3)
    with pytest.raises(Failed, match="would end their majority"):
        release.upgrade(nodes={"replicas": 1})

    [last] = (
        node["id"] for node in release.read("cluster", "status")["nodes"] if node["peerAddr"].startswith("orc-2.")
    )
    release.orc("cluster", "remove", last, "--yes")
    release.upgrade(nodes={"replicas": 2})
    release.wait_for_nodes(2)
    assert release.orc("state", "get", "kept").strip() == "7"


def test_another_installation_continues_the_cluster_and_replaces_a_revoked_token(release: Release) -> None:
    release.install(nodes={"replicas": 1}, pools={"default": None})
    run_id, claims = release.run(SCRIPT), release.claims()
    release.orc("token", "revoke", "orc-worker", "--yes")

    release.kubernetes.run("helm", "uninstall", "orc", "--namespace", release.namespace, "--wait")
    release.kubernetes.until("the pods have ended", lambda: not release.pods(NODES) and not release.pods(WORKERS))
    release.helm("install", "--wait", "--wait-for-jobs")
    release.kubectl("rollout", "restart", "deployment")
    release.wait_for_nodes(1)

    assert release.claims() == claims
    assert release.read("runs", "get", run_id)["status"] == "completed"
    release.run(SCRIPT)
