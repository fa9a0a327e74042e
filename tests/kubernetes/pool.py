"""A release with a pool and no fixed worker, and servers for its repositories and images."""

import json
import os
import secrets
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

import images
import registry
from chart import Release
from cluster import ADDRESS, Kubernetes, Manifest
from processes import Failed

BRIDGE = "app.kubernetes.io/component=pool"
ACCOUNT = "orc-pool-default"
# A hundred pods then fit the machines.
TINY: Manifest = {"resources": {"requests": {"cpu": "1m", "memory": "8Mi"}}}
# `make test-kubernetes FULL=1` gives the long cases the sizes of the manual's figures.
IS_FULL = bool(os.environ.get("ORC_KUBERNETES_FULL"))


def install(release: Release, *, nodes: int = 1, grace_seconds: int = 30, **pool: object) -> None:
    spec = {"containers": [{"name": "worker", **TINY}], "terminationGracePeriodSeconds": grace_seconds}
    pools = {"default": {"template": {"spec": spec}, **pool}}
    release.install(nodes={"replicas": nodes}, workers={"replicas": 0}, backups={"enabled": False}, pools=pools)
    release.kubernetes.until(
        "the pool is connected",
        lambda: any(one["status"] == "connected" for one in release.read("component", "list")["items"]),
    )


def start(release: Release, *steps: Manifest, **fields: object) -> str:
    workflow = {"name": "Pod", "defaults": {"retry": 1}, "steps": steps, **fields}
    return release.orc("run", "-", "--quiet", stdin=json.dumps(workflow)).strip()


def ended(release: Release, run_id: str) -> Any:
    return release.kubernetes.until(
        "the run has ended", lambda: (run := release.read("runs", "get", run_id)).get("endedAt") and run
    )


def wait_for_reason(release: Release, run_id: str, text: str) -> None:
    try:
        release.kubernetes.until(f"the run says `{text}`", lambda: text in release.orc("runs", "explain", run_id))
    except Failed as error:
        raise Failed(f"{error}, but it says:\n{release.orc('runs', 'explain', run_id)}") from None


def seconds(time: str) -> float:
    return datetime.fromisoformat(time).timestamp()


def job_objects(release: Release) -> list[str]:
    lists = [f"/api/v1/namespaces/{release.jobs_namespace}/{kind}" for kind in ("pods", "secrets")]
    lists.append(f"/apis/batch/v1/namespaces/{release.jobs_namespace}/jobs")
    return [one["metadata"]["name"] for path in lists for one in release.kubernetes.api("GET", path)["items"]]


def wait_until_clean(release: Release) -> None:
    release.kubernetes.until("no object of a job is left", lambda: not job_objects(release))


class Repository:
    def __init__(self, kubernetes: Kubernetes, name: str, port: int) -> None:
        self.kubernetes, self.folder = kubernetes, kubernetes.folder / name / "shop"
        self.url = f"git://{ADDRESS}:{port}/shop"
        (self.folder / ".orc").mkdir(parents=True)
        self.git("init", "--initial-branch=main")

    def git(self, *arguments: str) -> str:
        return self.kubernetes.run(
            "git", "-C", self.folder, "-c", "user.name=Ann", "-c", "user.email=ann@example.test", *arguments
        )

    def commit(self, files: Mapping[str, str], branch: str = "main") -> str:
        """Returns the new commit. The branch appears only with it."""
        for name, text in files.items():
            (self.folder / name).write_text(text)
        self.git("add", ".")
        sha = self.git(
            "commit-tree", self.git("write-tree").strip(), "-m", branch, *([] if branch == "main" else ["-p", "main"])
        ).strip()
        self.git("update-ref", f"refs/heads/{branch}", sha)
        return sha


@contextmanager
def server(kubernetes: Kubernetes, *command: str) -> Iterator[tuple[str, int]]:
    """Yields the name and the port of a server. `{port}` and `{folder}` in its command stand for its own."""
    name, port = f"server-{secrets.token_hex(3)}", 20_000 + secrets.randbelow(10_000)
    (kubernetes.folder / name).mkdir()
    kubernetes.start(name, *(word.format(port=port, folder=kubernetes.folder / name) for word in command))
    try:
        kubernetes.until(
            f"{command[0]} listens", lambda: f":{port} " in kubernetes.run("ss", "--listening", "--tcp", "--numeric")
        )
        yield name, port
    finally:
        kubernetes.kill(name)


@contextmanager
def repository(kubernetes: Kubernetes) -> Iterator[Repository]:
    daemon = os.path.join(kubernetes.run("git", "--exec-path").strip(), "git-daemon")
    with server(kubernetes, daemon, f"--listen={ADDRESS}", "--port={port}", "--base-path={folder}", "--export-all") as (
        name,
        port,
    ):
        yield Repository(kubernetes, name, port)


class Registry:
    def __init__(self, kubernetes: Kubernetes, name: str, port: int) -> None:
        self.folder, self.image = kubernetes.folder / name, f"{ADDRESS}:{port}/app:latest"
        settings = kubernetes.folder / f"registries/{ADDRESS}:{port}/hosts.toml"
        settings.parent.mkdir(parents=True, exist_ok=True)
        settings.write_text(f'[host."http://{ADDRESS}:{port}"]\n')

    def push(self, version: int) -> None:
        """Moves the tag of `image` to a busybox with the variable VERSION."""
        with tempfile.TemporaryDirectory() as root:
            Path(root, "bin").mkdir()
            images.add_busybox(Path(root))
            layer = subprocess.check_output(["tar", "-C", root, "--mode=a+rX", "-c", "."])
        files = {"type": "layers", "diff_ids": [registry.digest(layer)]}
        config = {"Env": ["PATH=/bin", f"VERSION={version}"]}
        described = {"os": "linux", "architecture": images.ARCHITECTURE, "config": config, "rootfs": files}
        registry.push(self.folder, "latest", json.dumps(described).encode(), layer)


@contextmanager
def image_registry(kubernetes: Kubernetes) -> Iterator[Registry]:
    with server(kubernetes, sys.executable, registry.__file__, "{folder}", ADDRESS, "{port}") as (name, port):
        yield Registry(kubernetes, name, port)


def runs_of_repository(release: Release) -> list[Any]:
    """Is empty while the cluster does not answer."""
    try:
        return list(release.read("runs", "list", "--repo", "shop", "--limit", "500")["items"])
    except Failed:
        return []
