"""Reads the manifests in deploy/kubernetes."""

from pathlib import Path

import yaml

from cluster import Manifest

FOLDER = Path(__file__).resolve().parents[2] / "deploy/kubernetes"
PAGE = FOLDER.parents[1] / "docs/operations/kubernetes.md"

KUSTOMIZATION: Manifest = yaml.safe_load((FOLDER / "kustomization.yaml").read_text())
FILES = [*KUSTOMIZATION["resources"], "agents.yaml", "bridge.yaml", "restore.yaml"]
MANIFESTS: list[Manifest] = [one for name in FILES for one in yaml.safe_load_all((FOLDER / name).read_text())]


def find(kind: str, name: str) -> Manifest:
    [found] = [one for one in MANIFESTS if (one["kind"], one["metadata"]["name"]) == (kind, name)]
    return found
