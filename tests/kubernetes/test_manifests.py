"""Checks the chart and the manifests without a cluster."""

import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import kubernetes_validate  # type: ignore[import-untyped]
import pytest
import yaml

import host
from chart import CHART, render
from cluster import Manifest
from manifests import FILES, FOLDER, KUSTOMIZATION, MANIFESTS, PAGE, find
from processes import Failed

needs_helm = pytest.mark.skipif(
    not shutil.which("helm", path=host.PATH) and os.environ.get("CI") != "true", reason="Helm is missing"
)
COMMON: Manifest = {
    "env": [{"name": "A", "value": "1"}],
    "secrets": ["one.two"],
    "annotations": {"a": "b"},
    "pod": {"nodeSelector": {"disk": "fast"}, "tolerations": [{"operator": "Exists"}], "serviceAccountName": "own"},
}
ALL_PARTS: Manifest = {
    "imagePullSecrets": ["registry"],
    "nodes": {"replicas": 5, **COMMON},
    "storage": {"className": "fast"},
    "s3": {"url": "s3://a/b", "region": "eu-west-1", "existingSecret": "s3"},
    "service": {"type": "LoadBalancer", "annotations": {"a": "b"}},
    "ingress": {"host": "orc.example.com", "className": "one", "tlsSecret": "tls", "annotations": {"a": "b"}},
    "workers": COMMON,
    "agents": {"replicas": 1, **COMMON},
    "pools": {"forks": {"allowForks": True, "namespace": "forks", "labels": {"gpu": True}, **COMMON}, "small": {}},
    "bridges": {"github": {"args": ["github"], **COMMON}},
    "maintenance": {"pod": COMMON["pod"]},
}


@needs_helm
def test_the_manifests_are_generated_from_the_chart(tmp_path: Path) -> None:
    subprocess.run([CHART.parent / "manifests.sh", tmp_path], env={"PATH": host.PATH}, check=True)
    assert {file.name for file in FOLDER.iterdir()} == {*FILES, "kustomization.yaml"}
    for name in FILES:
        assert (FOLDER / name).read_text() == (tmp_path / name).read_text(), "run deploy/helm/manifests.sh"


def test_the_chart_and_the_manifests_have_the_version_of_the_program() -> None:
    version = tomllib.loads((CHART.parents[2] / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"], KUSTOMIZATION["images"][0]["newTag"]) == (version,) * 3


@needs_helm
@pytest.mark.parametrize("restore", [{}, {"backup": "latest", "into": "new"}, {"into": "new"}], ids=str)
def test_all_parts_of_the_chart_match_their_schemas_and_render_the_same_each_time(restore: Manifest) -> None:
    rendered = render(**ALL_PARTS, restore=restore)
    assert rendered == render(**ALL_PARTS, restore=restore)
    assert len({(one["kind"], one["metadata"]["name"]) for one in rendered}) == len(rendered)
    for manifest in rendered:
        assert kubernetes_validate.validate(manifest, "1.37", strict=True) == "1.37"


@needs_helm
def test_the_values_in_the_manual_are_valid() -> None:
    blocks = re.findall(r"```yaml\n(.*?) *```", PAGE.read_text(), re.DOTALL)
    assert blocks
    for block in blocks:
        assert render(**yaml.safe_load(block)) != render()


@needs_helm
def test_no_pod_that_runs_scripts_or_talks_to_a_host_gets_the_cluster_key() -> None:
    deployments = [one for one in render(**ALL_PARTS) if one["kind"] == "Deployment"]
    assert len(deployments) == 6
    assert "cluster-key" not in str(deployments)


@needs_helm
def test_only_a_pool_that_is_marked_takes_forks() -> None:
    marked = [one["metadata"]["name"] for one in render(**ALL_PARTS) if "--allow-forks" in str(one)]
    assert marked == ["orc-pool-forks"]


@needs_helm
def test_a_variable_replaces_that_of_the_chart() -> None:
    env = [{"name": name, "value": "own"} for name in ("ORC_LOG_FORMAT", "ORC_TLS_NAMES", "HOME", "NODES")]
    rendered = render(nodes={"env": env}, workers={"env": env}, pools={"default": {"env": env}})
    for workload in of_kind(rendered, "StatefulSet", "Deployment"):
        found = workload["spec"]["template"]["spec"]["containers"][0]["env"]
        assert len({one["name"] for one in found}) == len(found) and found[-len(env) :] == env


@needs_helm
def test_a_plain_script_has_the_same_image_in_a_pod_and_on_a_worker() -> None:
    assert "'--default-image', 'tools:1'" in str(render(workers={"image": "tools:1"}))


@needs_helm
def test_the_cluster_key_stays_on_the_machines_of_the_nodes() -> None:
    for job in of_kind(render(nodes={"pod": COMMON["pod"]}), "Job", "CronJob"):
        pod = job["spec"].get("jobTemplate", job)["spec"]["template"]["spec"]
        assert pod["nodeSelector"] == {"disk": "fast"} and pod.get("serviceAccountName") != "own"


@needs_helm
def test_no_namespace_claim_or_marker_is_deleted_with_the_release() -> None:
    kept = of_kind(
        render(restore={"backup": "latest", "into": "new"}), "Namespace", "PersistentVolumeClaim", "ConfigMap"
    )
    assert [one["metadata"]["annotations"]["helm.sh/resource-policy"] for one in kept] == ["keep"] * 5


@needs_helm
def test_another_restore_is_another_job() -> None:
    jobs = [job for into in "ab" for job in of_kind(render(restore={"backup": "latest", "into": into}), "Job")]
    assert len({job["metadata"]["name"] for job in jobs if "restore" in job["metadata"]["name"]}) == 2


@needs_helm
@pytest.mark.parametrize(("replicas", "allowed"), [(1, 1), (2, 0), (3, 1)])
def test_a_drain_takes_neither_of_two_nodes(replicas: int, allowed: int) -> None:
    [budget] = of_kind(render(nodes={"replicas": replicas}), "PodDisruptionBudget")
    assert budget["spec"]["maxUnavailable"] == allowed


def of_kind(rendered: list[Manifest], *kinds: str) -> list[Manifest]:
    found = [one for one in rendered if one["kind"] in kinds]
    assert found
    return found


@needs_helm
@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"image": ""}, "Set `image`"),
        ({"pools": {"default": {"namespace": "orc"}}}, "could read the cluster key"),
        ({"pools": {"default": {"allowFork": True}}}, "allowFork"),
        ({"nodes": {"replicas": 0}}, "/nodes/replicas"),
        ({"bridges": {"worker": {"args": []}}}, "worker"),
        ({"restore": {"backup": "latest"}}, "Set `restore.into`"),
        ({"restore": {"backup": "latest", "into": "data"}}, "/restore/into"),
        ({"pools": {"forks": {"allowForks": True}}}, "shares the namespace orc-jobs"),
        ({"pools": {"a": {"args": ["--allow-forks"]}}}, "shares the namespace orc-jobs"),
        ({"nodes": {"env": [{"name": "POD_NAME", "value": "a"}]}}, "which the chart sets"),
    ],
)
def test_wrong_values_are_refused(values: Manifest, message: str) -> None:
    with pytest.raises(Failed, match=message):
        render(**values)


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
