"""Installs the optional parts of the chart."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

import host
from chart import Release
from cluster import ADDRESS, Kubernetes

S3 = f"http://{ADDRESS}:8333"
ONE_NODE = {"nodes": {"replicas": 1}, "pools": {"default": None}, "backups": {"enabled": False}}


@pytest.fixture
def bucket(kubernetes: Kubernetes, tmp_path: Path) -> Iterator[str]:
    """A bucket in SeaweedFS. Only the key `orc` can write to it."""
    identities = [
        {"name": "orc", "credentials": [{"accessKey": "orc", "secretKey": "dummy"}], "actions": ["Admin"]},
        {"name": "anonymous", "actions": ["Read", "List"]},
    ]
    (tmp_path / "s3.json").write_text(json.dumps({"identities": identities}))
    kubernetes.start(
        "s3", shutil.which("weed") or host.CACHE / "s3/bin/weed", "-logtostderr", "server", f"-dir={tmp_path}",
        f"-ip={ADDRESS}", f"-ip.bind={ADDRESS}", "-master.telemetry=false", "-master.peers=none",
        "-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0", "-s3", "-s3.port.iceberg=0",
        f"-s3.config={tmp_path}/s3.json", f"-filer.localSocket={tmp_path}/f.sock", f"-s3.localSocket={tmp_path}/s.sock",
    )  # fmt: skip
    signed = [
        "--aws-sigv4",
        "aws:amz:us-east-1:s3",
        "--user",
        "orc:dummy",
        "-H",
        "x-amz-content-sha256: UNSIGNED-PAYLOAD",
    ]
    try:
        create = ["curl", "--fail", *signed, "-X", "PUT", f"{S3}/builds"]
        kubernetes.until("the bucket exists", lambda: kubernetes.attempt(*create).returncode == 0)
        yield "builds"
    finally:
        kubernetes.kill("s3")


def test_nodes_use_s3_and_the_host_of_the_ingress_and_a_bridge_gets_its_token(release: Release, bucket: str) -> None:
    credentials = "[default]\naws_access_key_id = orc\naws_secret_access_key = dummy\n"
    release.kubectl("create", "secret", "generic", "s3", f"--from-literal=credentials={credentials}")
    release.kubectl("create", "secret", "generic", "github", "--from-literal=token=dummy")
    bridge = {
        "args": ["github", "--repo=acme/*", f"--api-url=https://{ADDRESS}:3000"],
        "secrets": ["github"],
        "env": [{"name": "GITHUB_TOKEN_FILE", "value": "/run/secrets/github/token"}],
    }
    release.install(
        **ONE_NODE,
        s3={"url": f"s3://{bucket}/orc", "endpoint": S3, "existingSecret": "s3"},
        ingress={"host": "orc.example.com"},
        bridges={"github": bridge},
    )
    release.wait_for_component("github-bridge")
    step = {"env": {"URL": "${{ run.url }}"}, "run": "echo $URL | tee app", "artifacts": {"app": "app"}}
    run_id = release.run({"name": "Build", "steps": [step]})
    assert "https://orc.example.com/ui/" in release.orc("logs", run_id)
    assert "/art_" in release.kubernetes.run("curl", "--fail", f"{S3}/{bucket}?list-type=2")


def test_the_worker_for_agents_starts_a_sandbox_that_hides_its_token(release: Release) -> None:
    """This containerd has no user namespaces. A privileged container stands in for them, with the same user."""
    level = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "privileged"}}}
    release.kubernetes.api("PATCH", f"/api/v1/namespaces/{release.namespace}", level)
    release.helm("install", **ONE_NODE, workers={"replicas": 0}, agents={"replicas": 1})
    rights = {"privileged": True, "allowPrivilegeEscalation": True, "procMount": "Default"}
    pod = {"hostUsers": True, "containers": [{"name": "worker", "securityContext": rights}]}
    release.kubectl("patch", "deployment/orc-agents", "--patch", json.dumps({"spec": {"template": {"spec": pod}}}))
    release.kubectl("rollout", "status", "deployment/orc-agents")
    release.log_in()
    release.run({"name": "Look", "sandbox": True, "steps": [{"run": "test ! -e /run/secrets"}]})
