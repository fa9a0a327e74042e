"""Checks the manifests against the published schemas of Kubernetes, and against each other."""

import kubernetes_validate  # type: ignore[import-untyped]
import pytest

from manifests import MANIFESTS, Manifest, find


@pytest.mark.parametrize("version", ["1.27", "1.37"])
@pytest.mark.parametrize("manifest", MANIFESTS, ids=lambda one: f"{one['kind']}/{one['metadata']['name']}")
def test_a_manifest_matches_its_schema(manifest: Manifest, version: str) -> None:
    if manifest["metadata"]["name"] == "orc-agents":
        version = max(version, "1.33")
    assert kubernetes_validate.validate(manifest, version, strict=True) == version


def test_nodes_start_and_find_each_other_before_any_is_ready() -> None:
    nodes = find("StatefulSet", "orc")["spec"]
    headless = find("Service", nodes["serviceName"])["spec"]
    assert nodes["podManagementPolicy"] == "Parallel"
    assert (headless["clusterIP"], headless["publishNotReadyAddresses"]) == ("None", True)


def test_two_pods_of_a_bridge_do_not_overlap_during_an_update() -> None:
    bridge = find("Deployment", "orc-bridge")["spec"]
    assert (bridge["replicas"], bridge["strategy"]) == (1, {"type": "Recreate"})


@pytest.mark.parametrize("name", ["orc-worker", "orc-agents"])
def test_a_worker_is_not_killed_while_it_drains(name: str) -> None:
    pod = find("Deployment", name)["spec"]["template"]["spec"]
    arguments = pod["containers"][0]["args"]
    minutes = int(arguments[arguments.index("--drain-timeout") + 1].removesuffix("m"))
    assert pod["terminationGracePeriodSeconds"] > minutes * 60


def test_services_and_policies_select_the_nodes_and_no_worker() -> None:
    nodes = find("StatefulSet", "orc")["spec"]["template"]["metadata"]["labels"]
    workers = find("Deployment", "orc-worker")["spec"]["template"]["metadata"]["labels"]
    for selector in (
        find("Service", "orc")["spec"]["selector"],
        find("Service", "orc-nodes")["spec"]["selector"],
        find("PodDisruptionBudget", "orc")["spec"]["selector"]["matchLabels"],
        find("NetworkPolicy", "orc-nodes")["spec"]["podSelector"]["matchLabels"],
    ):
        assert selector.items() <= nodes.items()
        assert not selector.items() <= workers.items()
