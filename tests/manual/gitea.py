"""A real Gitea on the loopback interface, for the pages that need a git host."""

import json
import os
import pwd
import secrets
import shlex
import socket
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from needs import need
from pages import require
from sandbox import TIMEOUT_SECONDS
from session import Session

PROGRAM = Path(os.environ.get("GITEA", "/opt/orc-gitea/bin/gitea"))
SETTINGS = """
RUN_USER = {user}
WORK_PATH = {folder}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 60000
[security]
INSTALL_LOCK = true
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""


class Gitea:
    """Runs until the page ends. Its accounts are `ann`, and `acme` with the repository `acme/shop`."""

    def __init__(self, session: Session) -> None:
        need(PROGRAM.is_file(), f"Gitea at {PROGRAM}")
        self.session = session
        cleanup = session.sandbox.cleanup
        # Gitea refuses to run as root, and other accounts cannot enter the folder of the sandbox.
        self.account = pwd.getpwnam("nobody") if os.getuid() == 0 else pwd.getpwuid(os.getuid())
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="orc-manual-gitea-")))
        # As in `reserve_ports`, a socket that never listens keeps the port from other programs.
        holder = cleanup.enter_context(socket.socket())
        holder.bind(("127.0.0.1", 0))
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        port = holder.getsockname()[1]
        self.address = f"127.0.0.1:{port}"
        self.url = f"http://{self.address}/acme/shop"
        session.sandbox.addresses[self.address] = self.address

        settings = self.folder / "app.ini"
        settings.write_text(SETTINGS.format(user=self.account.pw_name, folder=self.folder, port=port), encoding="utf-8")
        for path in (self.folder, settings):
            os.chown(path, self.account.pw_uid, self.account.pw_gid)
        server = self.spawn("web", stdout=subprocess.DEVNULL)
        cleanup.callback(server.wait)
        cleanup.callback(server.kill)
        session.wait_for(f"curl http://{self.address}/api/healthz")

        self.tokens = {name: self.create_account(name) for name in ("acme", "ann")}
        self.call("acme", "POST", "/user/repos", {"name": "shop", "private": True, "default_branch": "main"})
        self.call("acme", "PUT", "/repos/acme/shop/collaborators/ann", {"permission": "write"})

    def spawn(self, *arguments: str, stdout: int) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [PROGRAM, "--config", self.folder / "app.ini", *arguments],
            cwd=self.folder,
            env={"HOME": str(self.folder), "USER": self.account.pw_name, "PATH": f"{PROGRAM.parent}:/usr/bin:/bin"},
            user=self.account.pw_uid,
            group=self.account.pw_gid,
            stdout=stdout,
            text=True,
        )

    def create_account(self, name: str) -> str:
        """Returns the account's token."""
        options = f"--username={name} --email={name}@example.test --password={secrets.token_hex()}"
        options += " --must-change-password=false --access-token --access-token-scopes=all"
        creation = self.spawn("admin", "user", "create", *options.split(), stdout=subprocess.PIPE)
        output, _ = creation.communicate(timeout=TIMEOUT_SECONDS)
        require(creation.returncode == 0, f"Gitea did not create {name}:\n{output}")
        return output.partition("Access token was successfully created...")[2].split()[0]

    def call(self, account: str, method: str, path: str, body: object = None) -> Any:
        request = ["-X", method, "-H", f"authorization: token {self.tokens[account]}"]
        request += [] if body is None else ["--json", json.dumps(body)]
        return json.loads(self.session.run(f"curl {shlex.join(request)} http://{self.address}/api/v1{path}") or "null")
