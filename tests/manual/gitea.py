"""A real Gitea on the loopback interface, for the pages that need a git host."""

import os
import sys
import tempfile
from pathlib import Path
from typing import Any

from needs import need
from pages import ROOT, Failure
from session import Session

sys.path.append(str(ROOT / "tools"))
import gitea_server
from processes import Processes

PROGRAM = Path(os.environ.get("GITEA", gitea_server.INSTALLED))


class Gitea:
    """Runs until the page ends. Its accounts are `ann`, and `acme` with the repository `acme/shop`."""

    def __init__(self, session: Session) -> None:
        need(PROGRAM.is_file(), f"Gitea at {PROGRAM}")
        cleanup = session.sandbox.cleanup
        logs = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="orc-manual-gitea-")))
        self.server = cleanup.enter_context(gitea_server.started(PROGRAM, Processes(logs)))
        address = self.server.url.removeprefix("http://")
        self.url = f"{self.server.url}/acme/shop"
        session.sandbox.addresses[address] = address
        for name in ("acme", "ann"):
            self.server.add_user(name)
        self.tokens = {name: self.server.token(name) for name in ("acme", "ann")}
        self.call("acme", "POST", "/user/repos", {"name": "shop", "private": True, "default_branch": "main"})
        self.call("acme", "PUT", "/repos/acme/shop/collaborators/ann", {"permission": "write"})

    def call(self, account: str, method: str, path: str, body: object = None) -> Any:
        try:
            return self.server.call(method, path, body, account)
        except OSError as error:
            raise Failure(str(error)) from None
