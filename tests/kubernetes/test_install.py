"""Installs the chart, with Helm and as a GitOps tool does."""

import json

import pytest

import images
from chart import Release
from cluster import Kubernetes, is_ready
from orc_cluster import NODES, PROGRAM, WORKERS
from processes import Failed


def test_one_install_founds_a_secured_cluster_with_its_workers_pool_and_backups(release: Release) -> None:
    kubernetes, namespace = release.kubernetes, release.namespace
    release.install()
    release.wait_for_nodes()
    assert sorted(release.members()) == ["node-1", "node-2", "node-3"]
    assert len({pod["spec"]["nodeName"] for pod in release.pods(NODES)}) == 3
    assert all(release.claims().values()) and "orc-backups" in release.claims()

    for host in (
        f"orc.{namespace}.svc",
        f"orc.{namespace}.svc.cluster.local",
        f"orc-1.orc-nodes.{namespace}.svc.cluster.local",
    ):
        variables = release.variables | {"ORC_ADDR": f"https://{host}:7420"}
        assert "ann" in kubernetes.run(PROGRAM, "whoami", env=variables)
    with pytest.raises(Failed, match="UNAUTHENTICATED"):
        kubernetes.run(PROGRAM, "runs", "list", env=release.variables | {"ORC_TOKEN": ""})

    [worker] = release.pods(WORKERS)
    release.wait_for_component(worker["metadata"]["name"])
    in_pod = {"image": images.BUSYBOX, "run": "echo $(readlink /bin/sh) as $(id -u)"}
    assert "busybox as 10001" in release.orc("logs", release.run({"name": "Pod", "steps": [in_pod]}))

    for account, where, allowed, forbidden in (
        ("orc-pool-default", release.jobs_namespace, "create pods", "create pods --subresource=exec"),
        ("orc-pool-default", namespace, None, "list secrets"),
        ("orc-pool-default", namespace, None, "create pods"),
        ("orc-key", namespace, "create secrets", "get secrets/orc-cluster-key"),
        ("orc-key", namespace, None, "patch secrets/orc-cluster-key"),
        ("orc-tokens", namespace, "patch secrets/orc-worker-token", "patch secrets/orc-cluster-key"),
    ):
        ask = ["kubectl", "auth", "can-i", f"--as=system:serviceaccount:{namespace}:{account}", "--namespace", where]
        assert not allowed or kubernetes.attempt(*ask, *allowed.split()).stdout == "yes\n", (account, allowed)
        assert kubernetes.attempt(*ask, *forbidden.split()).stdout == "no\n", (account, forbidden)


def test_applying_the_rendered_chart_again_changes_nothing_and_never_replaces_the_key(release: Release) -> None:
    kubernetes = release.kubernetes

    def apply() -> None:
        kubernetes.run("kubectl", "apply", "-f", "-", stdin=release.helm("template", nodes={"replicas": 1}))

    def run_jobs_again() -> None:
        release.kubectl("delete", "jobs", "--all", "--cascade=foreground")
        apply()

    apply()
    wait_for_jobs(release)
    kubernetes.until("the worker is ready", lambda: any(map(is_ready, release.pods(WORKERS))))
    before = versions(kubernetes, release.namespace)
    assert {"Secret/orc-cluster-key", "Secret/orc-worker-token", "StatefulSet/orc"} < before.keys()
    apply()
    assert versions(kubernetes, release.namespace) == before

    run_jobs_again()
    wait_for_jobs(release)
    after = versions(kubernetes, release.namespace)
    assert {name for name in before if after[name] != before[name]} == {
        name for name in before if name.startswith("Job/")
    }

    release.kubectl("delete", "secret", "orc-cluster-key")
    run_jobs_again()
    key_pods = "app.kubernetes.io/component=key"
    failed = kubernetes.until(
        "the Job fails", lambda: [p for p in release.pods(key_pods) if p["status"]["phase"] == "Failed"]
    )
    assert "this cluster had a key" in release.kubectl("logs", failed[0]["metadata"]["name"])
    assert "Secret/orc-cluster-key" not in versions(kubernetes, release.namespace)


def wait_for_jobs(release: Release) -> None:
    jobs = release.kubernetes.api("GET", f"/apis/batch/v1/namespaces/{release.namespace}/jobs")["items"]
    assert [release.wait_for_job(job["metadata"]["name"]) for job in jobs] == [True] * 3


def versions(kubernetes: Kubernetes, namespace: str) -> dict[str, str]:
    """The generation counts changes of an object's `spec`. The other kinds have no status that could change."""
    kinds = "statefulsets,deployments,cronjobs,jobs,secrets,configmaps,services,roles,rolebindings,serviceaccounts"
    listed = json.loads(kubernetes.run("kubectl", "--namespace", namespace, "get", kinds, "-o", "json"))["items"]
    return {
        f"{one['kind']}/{data['name']}": f"{data['uid']} {data.get('generation') or data['resourceVersion']}"
        for one in listed
        for data in [one["metadata"]]
    }
