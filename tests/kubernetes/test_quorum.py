"""Takes volumes and machines away from the nodes."""

from chart import Release
from cluster import Manifest, is_ready
from load import no_failed_call
from orc_cluster import NODES

ONLY_NODES: Manifest = {"workers": {"replicas": 0}, "pools": {"default": None}, "backups": {"enabled": False}}


def test_a_replaced_volume_and_a_drain_keep_the_quorum(release: Release) -> None:
    kubernetes = release.kubernetes
    release.install(**ONLY_NODES)
    release.wait_for_nodes()
    release.orc("state", "set", "kept", 7)
    pods = {pod["metadata"]["name"]: pod for pod in release.pods(NODES)}
    old_volume = release.claims()["data-orc-0"]

    with no_failed_call(release):
        release.kubectl("delete", "pvc", "data-orc-0", "--wait=false")
        release.kubectl("delete", "pod", "orc-0")
        kubernetes.until("a new node has joined", lambda: release.members().keys() - {"node-1", "node-2", "node-3"})
        # The disruption budget holds this drain back until the new node has replaced the old one.
        with kubernetes.drained(pods["orc-1"]["spec"]["nodeName"]):
            members = release.members()
            assert len(members) == 3 and "node-1" not in members, members
            release.orc("state", "set", "during", 8)
        release.wait_for_nodes()

    assert release.claims()["data-orc-0"] != old_volume
    assert release.on_node("state", "get", "kept").strip() == "7"


def test_an_update_stops_no_node_while_the_majority_depends_on_it(release: Release) -> None:
    kubernetes = release.kubernetes
    release.install(**ONLY_NODES)
    release.wait_for_nodes()
    release.kubectl("delete", "pvc", "data-orc-0", "--wait=false")
    release.kubectl("delete", "pod", "orc-0")
    kubernetes.until("a new node has joined", lambda: release.members().keys() - {"node-1", "node-2", "node-3"})

    def last_pod() -> set[str]:
        return {pod["metadata"]["uid"] for pod in release.pods("statefulset.kubernetes.io/pod-name=orc-2")}

    old_pod = last_pod()
    release.helm("upgrade", nodes={"env": [{"name": "ORC_LOG_FORMAT", "value": "text"}]})
    kubernetes.until("the last pod has ended", lambda: last_pod() != old_pod)
    assert "node-1" not in release.members()


def test_a_lone_node_stays_alive_after_an_outage_and_founds_no_cluster(release: Release) -> None:
    kubernetes = release.kubernetes
    # The new volume may land on the machine that holds the local volume of a stopped node.
    release.install(**ONLY_NODES, nodes={"onePerMachine": False})
    release.wait_for_nodes()
    release.orc("state", "set", "kept", 7)
    release.kubectl("scale", "statefulset/orc", "--replicas=0")
    kubernetes.until("the nodes have stopped", lambda: not release.pods(NODES))
    release.kubectl("delete", "pvc", "data-orc-0")

    release.kubectl("scale", "statefulset/orc", "--replicas=1")

    def started() -> list[Manifest]:
        return [
            pod
            for pod in release.pods(NODES)
            if any(one["started"] for one in pod["status"].get("containerStatuses", []))
        ]

    kubernetes.until("the startup probe has passed", started)
    kubernetes.until("the node says that it waits", lambda: "this node waits" in release.kubectl("logs", "orc-0"))
    assert not any(map(is_ready, release.pods(NODES)))

    release.kubectl("scale", "statefulset/orc", "--replicas=3")
    release.wait_for_nodes()
    assert release.on_node("state", "get", "kept").strip() == "7"
    assert {pod["status"]["containerStatuses"][0]["restartCount"] for pod in release.pods(NODES)} == {0}
