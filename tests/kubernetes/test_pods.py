"""Follows docs/operations/kubernetes.md with real nodes. `pods.py` stands in for Kubernetes."""

import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from manifests import find
from pods import TIMEOUT_SECONDS, Cluster, Pod
from processes import until

PAGE = Path(__file__).resolve().parents[2] / "docs/operations/kubernetes.md"
wait_until = partial(until, within=TIMEOUT_SECONDS, every=0.2)
CAN_ISOLATE = subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode == 0
pytestmark = pytest.mark.skipif(not CAN_ISOLATE and os.environ.get("CI") != "true", reason="the pods need root and namespaces")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """A founded cluster in which the key `kept` is stored."""
    with ExitStack() as cleanup:
        cluster = Cluster(Path(os.environ["ORC_BIN"]).resolve(), tmp_path, cleanup)
        key = tmp_path / "cluster.pem"
        subprocess.run([cluster.orc, "cluster", "key", "new", key], timeout=TIMEOUT_SECONDS, check=True)
        cluster.secrets["orc-cluster-key"] = {"cluster.pem": key.read_text()}
        cluster.config_maps["orc-founding"] = {"founding": "true"}
        for pod in reversed(cluster.nodes):
            pod.start()
        wait_until_ready(cluster.nodes)
        wait_until("three voters exist", lambda: voters(cluster.nodes[0]) == ["node-1", "node-2", "node-3"])
        del cluster.config_maps["orc-founding"]
        orc(cluster.nodes[0], "state set kept 7")
        yield cluster


def test_a_worker_executes_a_script_with_the_token_of_its_secret(cluster: Cluster) -> None:
    token = orc(cluster.nodes[0], "token create workers --role worker --export")
    cluster.secrets["orc-worker"] = {"worker.env": token}
    cluster.worker.start()
    (cluster.nodes[0].folder / "data/id.yaml").write_text("name: Id\nsteps: [{ id: id, run: echo user $(id -u) }]\n")
    orc(cluster.nodes[0], "run id.yaml --watch")
    assert "user 10001" in orc(cluster.nodes[0], "logs @last")
    assert cluster.worker.stop() == 0


def test_the_worker_for_agents_starts_a_sandbox_that_hides_its_secret(cluster: Cluster) -> None:
    node = cluster.nodes[0]
    [command] = re.findall(r"--local data (.*) > agents.env", PAGE.read_text())
    cluster.secrets["orc-agents"] = {"worker.env": orc(node, command)}
    worker = Pod(cluster, "orc-agents-0", find("Deployment", "orc-agents"), cluster.worker.network_pid)
    (node.folder / "data/look.yaml").write_text("{name: Look, sandbox: true, steps: [run: test ! -e /run/secrets]}")
    worker.start()
    try:
        orc(node, "run look.yaml --watch")
    finally:
        worker.kill()


def test_a_bridge_connects_with_the_files_of_its_secret(cluster: Cluster) -> None:
    [command] = re.findall(r"--local data (.*) > bridge.env", PAGE.read_text())
    cluster.secrets["orc-bridge"] = {"bridge.env": orc(cluster.nodes[0], command), "credential": "dummy"}
    bridge = Pod(cluster, "orc-bridge-0", find("Deployment", "orc-bridge"), cluster.worker.network_pid)
    bridge.container = bridge.container | {"args": [*bridge.container["args"], "--api-url", "http://127.0.0.1:3000"]}
    bridge.start()
    try:
        wait_until("the bridge is listed", lambda: "github-bridge" in orc(cluster.nodes[0], "component list"))
        assert bridge.stop() == 0
    finally:
        bridge.kill()


def test_the_certificates_cover_the_name_of_the_service(cluster: Cluster) -> None:
    pod = cluster.nodes[0]
    (pod.folder / "data/ann.env").write_text(orc(pod, "token create ann --role viewer --export"))
    for host in ("orc", "orc.orc.svc"):
        done = pod.execute(f"sh -c '. ./ann.env; ORC_ADDR=https://{host}:7420 orc whoami'")
        assert "ann" in done.stdout, done.stderr


def test_a_lone_node_is_alive_after_an_outage_and_gets_ready_with_the_others(cluster: Cluster) -> None:
    for pod in cluster.nodes:
        pod.kill()
    first, *others = cluster.nodes
    first.start()
    wait_until("the node has started", lambda: first.passes("startupProbe"))
    assert first.passes("livenessProbe")
    assert not first.passes("readinessProbe")
    for pod in others:
        pod.start()
    wait_until_ready(cluster.nodes)
    assert json.loads(orc(first, "state get kept -o json"))["value"] == 7


def test_the_first_pod_joins_under_a_new_id_after_losing_its_volume(cluster: Cluster) -> None:
    first, second, _ = cluster.nodes
    assert first.stop() == 0
    first.delete_volumes()
    first.start()
    wait_until("the pod names the old node", lambda: "remove node-1" in first.execute("orc --local data healthcheck").stderr)
    assert not first.passes("readinessProbe")
    orc(second, "cluster remove node-1 --yes")
    wait_until_ready([first])
    new = "node-" + first.execute("cat node-id").stdout.strip()
    wait_until("the new node votes", lambda: voters(second) == sorted([new, "node-2", "node-3"]))
    assert json.loads(orc(first, "state get kept -o json"))["value"] == 7


def test_a_backup_is_restored_after_all_volumes_are_lost(cluster: Cluster) -> None:
    first = cluster.nodes[0]
    orc(first, "cluster backup orc.backup")
    backup = (first.folder / "data/orc.backup").read_bytes()
    for pod in cluster.nodes:
        pod.kill()
        pod.delete_volumes()

    # A pod with the name of the first node gets that node's volume.
    restoring = Pod(cluster, first.name, find("Job", "orc-restore"), first.network_pid)
    [command] = re.findall(r"exec -i job/orc-restore -- (.*) < orc.backup", PAGE.read_text())
    subprocess.run(restoring.inside(shlex.split(command)), input=backup, timeout=TIMEOUT_SECONDS, check=True)

    for pod in reversed(cluster.nodes):
        pod.start()
    wait_until_ready(cluster.nodes)
    wait_until("three voters exist", lambda: len(voters(first)) == 3)
    assert json.loads(orc(cluster.nodes[2], "state get kept -o json"))["value"] == 7


def orc(pod: Pod, arguments: str) -> str:
    done = pod.execute(f"orc --local data {arguments}")
    assert done.returncode == 0, f"{done.stderr}\n{pod.log.read_text()}"
    return done.stdout


def voters(pod: Pod) -> list[str]:
    """Returns the voters that are up, or none if the node does not answer."""
    done = pod.execute("orc --local data cluster status -o json")
    nodes = json.loads(done.stdout)["nodes"] if done.returncode == 0 else []
    return sorted(node["id"] for node in nodes if node["role"] in ("leader", "follower"))


def wait_until_ready(pods: list[Pod]) -> None:
    wait_until("the pods are ready", lambda: all(pod.passes("readinessProbe") for pod in pods))
