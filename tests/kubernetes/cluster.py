"""Uses a test cluster that runs. `boot.py` starts one, and its folder is all that another process needs to join in."""

import ctypes
import json
import os
import ssl
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import cache
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any, TypeVar

from host import PATH
from processes import Failed, until

T = TypeVar("T")
Manifest = dict[str, Any]

# The API server and the DNS server listen here. Pods also reach a test's own servers at this address.
ADDRESS = "10.0.0.1"
API_PORT = 6443
MACHINES = {f"machine-{number}": f"10.0.0.{10 + number}" for number in (1, 2, 3)}
# The longest wait in seconds. It allows for a debug build on a busy host.
PATIENCE = 180
CLONE_NEWNET = 0x40000000


class Kubernetes:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.first_pid = int((folder / "first.pid").read_text())
        self.namespaces: list[str] = []

    def inside(self, command: Sequence[object], env: Mapping[str, str] | None = None) -> list[str]:
        """Wraps a command so that it runs in the cluster's namespaces, without the variables of this process."""
        variables = {
            "PATH": PATH,
            "HOME": f"{self.folder}/home",
            "KUBECONFIG": f"{self.folder}/kubeconfig",
            **(env or {}),
        }
        enter = ["nsenter", f"--target={self.first_pid}", "--net", "--mount", "--pid", "--uts", "--ipc"]
        return [*enter, "env", "-i", *(f"{name}={value}" for name, value in variables.items()), *map(str, command)]

    def run(self, *command: object, stdin: str = "", env: Mapping[str, str] | None = None) -> str:
        """Returns the output of a command, which must succeed. Paths must be absolute."""
        done = self.attempt(*command, stdin=stdin, env=env)
        if done.returncode != 0:
            raise Failed(f"{' '.join(map(str, command))} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def attempt(
        self, *command: object, stdin: str = "", env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        words = self.inside(["timeout", 2 * PATIENCE, *command], env)
        return subprocess.run(words, input=stdin, capture_output=True, text=True, check=False)

    def start(self, name: str, *command: object, env: Mapping[str, str] | None = None) -> None:
        """Starts a server, which writes to NAME.log in the folder. It ends with `kill` or with the cluster."""
        script = 'setsid "$@" </dev/null >>"$0.log" 2>&1 & echo $! >"$0.pid"'
        self.run("sh", "-c", script, self.folder / name, *command, env=env)

    def kill(self, name: str) -> None:
        pid = int((self.folder / f"{name}.pid").read_text())
        self.run("sh", "-c", f"kill -KILL {pid}")
        self.until(f"{name} has ended", lambda: not self.seen_inside(f"proc/{pid}").exists())

    def seen_inside(self, path: str) -> Path:
        """Returns the host's name for a path in the cluster's mounts."""
        return Path("/proc", str(self.first_pid), "root", path.lstrip("/"))

    def in_network(self, work: Callable[[], T]) -> T:
        """Calls `work` in the cluster's network. Its sockets and threads stay there. It cannot resolve names."""

        def entered() -> T:
            with open(f"/proc/{self.first_pid}/ns/net") as network:
                if ctypes.CDLL(None, use_errno=True).setns(network.fileno(), CLONE_NEWNET) != 0:
                    raise Failed(f"cannot enter the cluster's network: {os.strerror(ctypes.get_errno())}")
            return work()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(entered).result()

    def api(self, method: str, path: str, body: object = None) -> Any:
        """Calls the API server, at a hundredth of the cost of kubectl. A refusal raises OSError."""

        def call() -> Any:
            with request_api(self.folder, method, path, body) as response:
                text = response.read().decode()
            # The log of a container that has printed nothing yet has no content type.
            return json.loads(text) if "json" in response.headers.get("Content-Type", "") else text

        return self.in_network(call)

    def pods(self, namespace: str, selector: str = "") -> list[Manifest]:
        return list(self.api("GET", f"/api/v1/namespaces/{namespace}/pods?labelSelector={selector}")["items"])

    def until(self, what: str, probe: Callable[[], T | None], within: float = PATIENCE) -> T:
        return until(what, probe, within, every=0.25)

    @contextmanager
    def namespace(self, name: str) -> Iterator[None]:
        """Creates a namespace, and deletes it after the block without waiting."""
        self.api("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        self.namespaces.append(name)
        try:
            account = f"/api/v1/namespaces/{name}/serviceaccounts/default"
            self.until("the namespace admits pods", lambda: self.api("GET", account))
            yield
        finally:
            self.namespaces.remove(name)
            self.api("DELETE", f"/api/v1/namespaces/{name}")
            # A worker would otherwise drain for minutes.
            self.api("DELETE", f"/api/v1/namespaces/{name}/pods?gracePeriodSeconds=1")

    def start_api_server(self) -> None:
        self.start("api-server", *json.loads((self.folder / "api-server.json").read_text()))
        self.until("the API server is ready", lambda: self.api("GET", "/readyz") == "ok")

    @contextmanager
    def api_server_down(self) -> Iterator[None]:
        self.kill("api-server")
        try:
            yield
        finally:
            self.start_api_server()

    @contextmanager
    def drained(self, machine: str) -> Iterator[None]:
        """Evicts the machine's pods as `kubectl drain` does, and admits pods again after the block."""
        try:
            self.run("kubectl", "drain", machine, "--delete-emptydir-data", "--force", f"--timeout={PATIENCE}s")
            yield
        finally:
            self.run("kubectl", "uncordon", machine)

    def requests_of(self, namespace: str, service_account: str) -> Counter[str]:
        """Counts all API requests of a service account so far, by keys such as `create jobs`."""
        user = f"system:serviceaccount:{namespace}:{service_account}"
        # The last line may be incomplete.
        events = map(json.loads, (self.folder / "audit.log").read_text().split("\n")[:-1])
        return Counter(
            f"{event['verb']} {event.get('objectRef', {}).get('resource', event['requestURI'])}"
            for event in events
            if event["user"]["username"] == user
        )

    def describe(self, namespace: str) -> str:
        """Returns the pods, warnings and last log lines of a namespace, for the report of a failure."""
        script = """
            kubectl -n "$0" get pods,jobs,pvc -o wide
            kubectl -n "$0" get events --field-selector type=Warning | tail -n 30
            for pod in $(kubectl -n "$0" get pods -o name | head -n 12); do
              kubectl -n "$0" logs "$pod" --all-containers --prefix --tail 20 | cut -c -500
            done"""
        return self.attempt("sh", "-c", f"exec 2>&1; {script}", namespace).stdout


@contextmanager
def request_api(folder: Path, method: str, path: str, body: object = None) -> Iterator[HTTPResponse]:
    """Sends a request as the administrator. The calling thread must be in the cluster's network."""
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {(folder / 'token').read_text()}", "Content-Type": content_type}
    with closing(
        HTTPSConnection(ADDRESS, API_PORT, timeout=PATIENCE, context=trusting(folder / "ca.crt"))
    ) as connection:
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        if response.status >= 400:
            raise OSError(f"{method} {path}: {response.status} {response.read().decode()}")
        yield response


@cache
def trusting(authority: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=authority)


def is_ready(pod: Manifest) -> bool:
    conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
