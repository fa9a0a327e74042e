"""Renders and installs the chart."""

import json
import subprocess
from pathlib import Path

import yaml

import host
import images
from cluster import PATIENCE, Kubernetes, Manifest
from orc_cluster import OrcCluster
from processes import Failed

CHART = Path(__file__).resolve().parents[2] / "deploy/helm/orc"
SMALL = {"requests": {"cpu": "10m", "memory": "64Mi", "ephemeral-storage": "1Mi"}}
# The default requests would not fit the machines, and a scheduled backup would come at a random point of a test.
TEST_VALUES: Manifest = {
    "image": images.ORC,
    "nodes": {"resources": SMALL},
    "workers": {"replicas": 1, "resources": SMALL},
    "agents": {"resources": SMALL},
    "backups": {"schedule": "0 0 29 2 *"},
}


class Release(OrcCluster):
    """The pods of the default pool are in `jobs_namespace`."""

    def __init__(self, kubernetes: Kubernetes, namespace: str) -> None:
        super().__init__(kubernetes, namespace)
        self.values = TEST_VALUES
        self.jobs_namespace = f"{namespace}-jobs"

    def install(self, **values: object) -> None:
        self.helm("install", "--wait", **values)
        self.log_in()

    def upgrade(self, **values: object) -> None:
        self.helm("upgrade", "--wait", **values)

    def helm(self, command: str, *flags: str, **values: object) -> str:
        """Adds to the values of earlier calls."""
        self.values = merged(self.values, values)
        words = [command, "orc", CHART, "--namespace", self.namespace, "--values=-", f"--timeout={2 * PATIENCE - 10}s"]
        return self.kubernetes.run("helm", *words, *flags, stdin=json.dumps(self.values))


def render(**values: object) -> list[Manifest]:
    """Needs no cluster."""
    command = ["helm", "template", "orc", str(CHART), "--namespace=orc", "--kube-version=1.34.0", "--values=-"]
    text = json.dumps({"image": "orc:1", **values})
    done = subprocess.run(command, input=text, capture_output=True, text=True, env={"PATH": host.PATH}, check=False)
    if done.returncode != 0:
        raise Failed(done.stderr)
    return [one for one in yaml.safe_load_all(done.stdout) if one]


def merged(base: Manifest, changes: Manifest) -> Manifest:
    return base | {
        key: merged(base[key], value) if isinstance(value, dict) and isinstance(base.get(key), dict) else value
        for key, value in changes.items()
    }
