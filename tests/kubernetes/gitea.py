"""A real Gitea in the cluster's network, for tests that need pull requests and forks."""

import os
import secrets
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from cluster import ADDRESS, Kubernetes
from gitea_server import INSTALLED, Gitea, Installation


class GiteaInNetwork(Gitea):
    def __init__(self, kubernetes: Kubernetes) -> None:
        super().__init__(ADDRESS, 30_000 + secrets.randbelow(2_000))
        self.kubernetes = kubernetes

    def call(self, method: str, path: str, body: object = None, user: str = "dev") -> Any:
        return self.kubernetes.in_network(partial(super().call, method, path, body, user))


@contextmanager
def started(kubernetes: Kubernetes) -> Iterator[Gitea]:
    gitea = GiteaInNetwork(kubernetes)
    # Gitea runs under another account, which cannot enter the cluster's folder.
    with tempfile.TemporaryDirectory(prefix="orc-gitea-") as folder:
        installation = Installation(Path(os.environ.get("GITEA", INSTALLED)), gitea, Path(folder))
        for command in installation.setup:
            kubernetes.run(*command, env=installation.variables)
        kubernetes.start(f"gitea-{gitea.port}", *installation.serve, env=installation.variables)
        try:
            kubernetes.until("Gitea is ready", lambda: gitea.call("GET", "/version"))
            yield gitea
        finally:
            kubernetes.kill(f"gitea-{gitea.port}")
