"""Finds, starts and calls a real Gitea, for the demo and the tests. Needs only the standard library."""

import base64
import json
import os
import pwd
import secrets
import shutil
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

from machine import free_port
from processes import PATIENCE, Failed, Processes

VERSION = "1.25.5"  # as in .ci/run
INSTALLED = "/opt/orc-gitea/bin/gitea"
DOWNLOAD_S_MAX = 900
UNPRIVILEGED_ACCOUNT = "nobody"  # Every Linux has an account of this name.
# Gitea's defaults listen on all interfaces, let strangers register, and look for updates and avatars.
SETTINGS = """
RUN_USER = {user}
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
SQLITE_TIMEOUT = 60000
[security]
INSTALL_LOCK = true
[service]
DISABLE_REGISTRATION = true
[webhook]
ALLOWED_HOST_LIST = loopback
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
[actions]
ENABLED = false
[log]
LEVEL = Warn
"""


class Gitea:
    """The API of a server with the administrator `dev`. All accounts have the same password."""

    def __init__(self, address: str, port: int) -> None:
        self.address, self.port, self.url = address, port, f"http://{address}:{port}"
        self.password = secrets.token_hex(16)

    def call(self, method: str, path: str, body: object = None, user: str = "dev") -> Any:
        """Calls a path under `/api/v1`. Raises `OSError` unless the call succeeds."""
        login = base64.b64encode(f"{user}:{self.password}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.url}/api/v1{path}", json.dumps(body).encode(), headers, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as answer:
                return json.loads(answer.read() or "null")
        except HTTPError as error:
            raise OSError(f"Gitea answered {method} {path} with {error.code}: {error.read(300)!r}") from None

    def add_user(self, name: str) -> None:
        account = {"username": name, "email": f"{name}@example.test", "password": self.password}
        self.call("POST", "/admin/users", account | {"must_change_password": False})

    def token(self, user: str = "dev") -> str:
        return str(self.call("POST", f"/users/{user}/tokens", {"name": "orc", "scopes": ["all"]}, user)["sha1"])

    def add_file(self, owner: str, repository: str, name: str, text: str) -> None:
        content = base64.b64encode(text.encode()).decode()
        self.call("POST", f"/repos/{owner}/{repository}/contents/{name}", {"content": content}, owner)


class Installation:
    """Prepares an empty folder for a server. Run each command of `setup` with `variables`, and then start `serve`."""

    def __init__(self, program: Path, gitea: Gitea, folder: Path) -> None:
        account, settings = server_account(), folder / "app.ini"
        place = {"user": account.pw_name, "folder": folder, "address": gitea.address, "port": gitea.port}
        settings.write_text(SETTINGS.format_map(place))
        start = [str(program)] if account.pw_uid == os.geteuid() else hand_over(program, folder, account)
        command = ["env", f"--chdir={folder}", *start, "--config", str(settings)]
        admin = ["--admin", "--username=dev", f"--password={gitea.password}", "--email=dev@example.test"]
        self.variables = {"HOME": str(folder), "TMPDIR": str(folder), "USER": account.pw_name}
        self.setup = [[*command, "migrate"], [*command, "admin", "user", "create", *admin]]
        self.serve = [*command, "web"]


def server_account() -> pwd.struct_passwd:
    """Gitea refuses to run as root."""
    if os.geteuid() == 0:
        return pwd.getpwnam(UNPRIVILEGED_ACCOUNT)
    return pwd.getpwuid(os.geteuid())


def hand_over(program: Path, folder: Path, account: pwd.struct_passwd) -> list[str]:
    """Gives the folder to another account, and returns the command that starts the program under that account."""
    # That account may be unable to enter the folder of the program, such as root's cache.
    copy = shutil.copy(program, str(folder / "gitea"))
    for path in (folder, *folder.iterdir()):
        os.chown(path, account.pw_uid, account.pw_gid)
    switch = [f"--reuid={account.pw_uid}", f"--regid={account.pw_gid}", "--clear-groups", "--pdeathsig=keep"]
    return ["setpriv", *switch, copy]


@contextmanager
def started(program: Path, processes: Processes) -> Iterator[Gitea]:
    """Runs a server on the loopback interface. It has its own folder, because its account may differ."""
    gitea = Gitea("127.0.0.1", free_port())
    with tempfile.TemporaryDirectory(prefix="orc-gitea-", ignore_cleanup_errors=True) as folder:
        installation = Installation(program, gitea, Path(folder))
        try:
            for command in installation.setup:
                if not processes.succeeds("gitea", command, PATIENCE, installation.variables):
                    raise Failed(f"{program} cannot set up a server{processes.tail('gitea')}")
            processes.start("gitea", installation.serve, installation.variables)
            processes.wait_for("Gitea to be ready", lambda: gitea.call("GET", "/version"), every=0.2)
            yield gitea
        finally:
            processes.kill("gitea")


def find_program(say: Callable[[str], None]) -> Path:
    """Returns GITEA or an installed program. Otherwise, installs one into the cache of the build."""
    if named := os.environ.get("GITEA"):
        if not (found := shutil.which(named)):
            raise Failed(f"GITEA names {named}, which is no program: correct the variable, or unset it")
        return Path(found).resolve()
    caches = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    prefix = Path(os.environ.get("ORC_CACHE") or caches / "orc-build").resolve() / "gitea"
    if found := first_program(INSTALLED, str(prefix / "bin/gitea"), "gitea"):
        return Path(found).resolve()
    tool = first_program("micromamba", "mamba", "conda", os.getenv("MAMBA_EXE", ""), os.getenv("CONDA_EXE", ""))
    if not tool:
        raise Failed(
            f"Gitea is missing. Download its single file, version {VERSION}, from https://dl.gitea.com/gitea/, make it "
            "executable, and set GITEA to its path. Or install micromamba, mamba or conda, with which it is downloaded"
        )
    say(f"installing Gitea {VERSION} from conda-forge into {prefix}, once")
    command = [tool, "create", "--yes", f"--prefix={prefix}", "--override-channels", "--channel=conda-forge"]
    try:
        subprocess.run([*command, f"gitea={VERSION}"], stdin=subprocess.DEVNULL, timeout=DOWNLOAD_S_MAX, check=True)
    except subprocess.SubprocessError:
        raise Failed(f"{tool} has not installed Gitea: try again, or set GITEA to the path of the program") from None
    return prefix / "bin/gitea"


def first_program(*names: str) -> str | None:
    return next(filter(None, map(shutil.which, filter(None, names))), None)
