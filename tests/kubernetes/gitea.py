"""A real Gitea in the cluster's network, for tests that need pull requests and forks."""

import base64
import json
import os
import secrets
import shutil
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster import ADDRESS, PATIENCE, Kubernetes

PROGRAM = os.environ.get("GITEA", "/opt/orc-gitea/bin/gitea")
PASSWORD = "a password of the test"
SETTINGS = """
RUN_USER = nobody
WORK_PATH = {folder}
[server]
HTTP_ADDR = {address}
HTTP_PORT = {port}
ROOT_URL = http://{address}:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[actions]
ENABLED = false
"""


class Gitea:
    """Has the administrator `dev`."""

    def __init__(self, kubernetes: Kubernetes, port: int) -> None:
        self.kubernetes, self.url = kubernetes, f"http://{ADDRESS}:{port}"

    def call(self, method: str, path: str, body: object = None, user: str = "dev") -> Any:
        login = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.url}/api/v1{path}", json.dumps(body).encode(), headers, method=method)

        def send() -> Any:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as answer:
                return json.loads(answer.read() or "null")

        return self.kubernetes.in_network(send)

    def add_user(self, name: str) -> None:
        account = {"username": name, "email": f"{name}@example.test", "password": PASSWORD}
        self.call("POST", "/admin/users", account | {"must_change_password": False})

    def token(self) -> str:
        return str(self.call("POST", "/users/dev/tokens", {"name": "orc", "scopes": ["all"]})["sha1"])

    def add_file(self, owner: str, repository: str, name: str, text: str) -> None:
        content = base64.b64encode(text.encode()).decode()
        self.call("POST", f"/repos/{owner}/{repository}/contents/{name}", {"content": content}, owner)


@contextmanager
def started(kubernetes: Kubernetes) -> Iterator[Gitea]:
    port = 30_000 + secrets.randbelow(2_000)
    # Gitea refuses to run as root, and no other account can enter the cluster's folder.
    with tempfile.TemporaryDirectory(prefix="orc-gitea-") as folder:
        settings = Path(folder, "app.ini")
        settings.write_text(SETTINGS.format(folder=folder, address=ADDRESS, port=port))
        for path in (folder, settings):
            shutil.chown(path, "nobody")
        command = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", PROGRAM, "--config", settings]
        env = {"HOME": folder, "USER": "nobody"}
        kubernetes.run(*command, "migrate", env=env)
        account = ["--username=dev", f"--password={PASSWORD}", "--email=dev@example.test"]
        kubernetes.run(*command, "admin", "user", "create", "--admin", *account, env=env)
        kubernetes.start(f"gitea-{port}", *command, "web", env=env)
        try:
            gitea = Gitea(kubernetes, port)
            kubernetes.until("Gitea is ready", lambda: gitea.call("GET", "/version"))
            yield gitea
        finally:
            kubernetes.kill(f"gitea-{port}")
