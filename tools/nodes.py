"""Starts, kills and restarts real nodes on the loopback interface. Needs only the standard library.

with Cluster(folder, size=3, access=True) as cluster:
    token = cluster.create_token("ann", "developer")
    cluster.leader().kill()
    cluster.call("PUT", "/state/keys/a", {"value": 1})
"""

import http.client
import json
import os
import signal
import ssl
import subprocess
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from machine import free_port
from processes import PATIENCE, Failed, Processes, environment, until

# Results must not depend on the free space of the machine.
DISK_SETTINGS = {"disk.low-percent": "0", "disk.low-bytes": "0", "disk.full-percent": "0"}


class Cluster:
    """Nodes with their data and logs in a folder, or beside other processes. They run while the `with` block does.

    `settings` are those of `orc server --set`. With `access`, the addresses are `https://`, `ca` is the file of the
    cluster's authority, and `call` uses `admin_token`. Without `key_file`, a single node keeps the cluster's key in its
    data folder. The default `binary` is ORC_BIN.
    """

    def __init__(
        self,
        place: Path | Processes,
        size: int = 1,
        *,
        access: bool = False,
        key_file: bool = True,
        settings: Mapping[str, str] | None = None,
        binary: Path | None = None,
    ) -> None:
        self.processes = Processes(place) if isinstance(place, Path) else place
        self.folder = folder = self.processes.folder
        self.binary = binary.resolve() if binary else program()
        self.access = access
        self.settings = {**DISK_SETTINGS, **(settings or {})}
        self.key = folder / "cluster.pem" if access and key_file else None
        self.ca = folder / "ca.pem"
        self.admin_token: str | None = None
        self.nodes = [Node(self, number) for number in range(1, size + 1)]
        self._workers: list[str] = []

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.processes.stop(self._workers)
        for node in self.nodes:
            node.kill()

    @property
    def urls(self) -> list[str]:
        return [node.url for node in self.nodes]

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Calls a path under `/api/v1` and returns the JSON. Waits for an election if there is one."""
        headers = {"Idempotency-Key": str(uuid.uuid4())}

        def from_any_node() -> Answer | None:
            answers = (node.request(method, f"/api/v1{path}", body, headers) for node in self.nodes if node.is_running)
            return next((answer for answer in answers if answer and answer.status != 503), None)

        answer = until(f"an answer to {method} {path}", from_any_node)
        if answer.status >= 300:
            raise Failed(f"{method} {path} failed with {answer.status}: {answer.body.decode()}")
        return answer.json()

    def create_token(self, name: str, *roles: str) -> "Token":
        created = self.call("POST", "/access/tokens", {"name": name, "roles": roles})
        return Token(created["id"], created["token"])

    def leader(self) -> "Node":
        return until("a leader", lambda: next((node for node in self.nodes if node.is_leader()), None))

    def followers(self) -> list["Node"]:
        leader = self.leader()
        return [node for node in self.nodes if node is not leader]

    def heal(self) -> None:
        """Resumes or restarts the nodes that do not run, and waits until all are ready."""
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            node.await_ready()

    def start(self) -> None:
        """Returns when all nodes are voters."""
        self.folder.mkdir(parents=True, exist_ok=True)
        if self.key:
            self.orc("cluster", "key", "new", self.key)
        # The first node founds the cluster, so the others need not repeat their requests to join.
        self.nodes[0].start()
        self.nodes[0].await_ready()
        self.heal()
        if self.access:
            self._log_in()
        until("all nodes to become voters", lambda: self._count_voters() == len(self.nodes))

    def variables(self) -> dict[str, str]:
        """The variables that point a command at the running nodes, as an administrator."""
        login = {"ORC_TOKEN": self.admin_token, "ORC_CA": str(self.ca)} if self.admin_token else {}
        return {"ORC_ADDR": ",".join(node.url for node in self.nodes if node.is_running), **login}

    def start_worker(self, name: str, *flags: object, variables: Mapping[str, str] | None = None) -> int:
        """Returns the process id, without waiting for the worker. The worker stops with the cluster."""
        self._workers.append(name)
        command = [self.binary, "worker", "--name", name, *flags]
        return self.processes.start(name, command, {**self.variables(), **(variables or {})}).pid

    def orc(self, *arguments: str | Path) -> str:
        """Runs a command of `orc` and returns its output."""
        command, variables = [self.binary, *arguments], environment() | self.variables()
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=PATIENCE, check=False)
        if done.returncode != 0:
            raise Failed(f"`orc {' '.join(map(str, arguments))}` exited with {done.returncode}: {done.stderr}")
        return done.stdout

    def _count_voters(self) -> int:
        return sum(node["role"] in ("leader", "follower") for node in self.call("GET", "/cluster")["nodes"])

    def _log_in(self) -> None:
        first = self.nodes[0]
        self.ca.write_bytes(until("the authority", lambda: first.request("GET", "/api/v1/access/ca.pem")).body)
        created = self.orc("--local", first.data, "token", "create", "admin", "--role", "admin", "-o", "json")
        self.admin_token = json.loads(created)["token"]


class Node:
    """One `orc server`. It keeps its ports and its data when it restarts."""

    def __init__(self, cluster: Cluster, number: int, host: str = "127.0.0.1") -> None:
        self.cluster = cluster
        self.host = host
        self.number = number
        self.name = f"node-{number}"
        self.port = free_port()
        self.peer_port = free_port()
        self.url = f"{'https' if cluster.access else 'http'}://{host}:{self.port}"
        self.data = cluster.folder / self.name
        self.log = cluster.folder / f"{self.name}.log"
        self._processes = cluster.processes
        self._is_paused = False

    @property
    def process(self) -> subprocess.Popen[bytes]:
        """Fails if the node has exited."""
        self._processes.check_alive(self.name)
        return self._processes.running[self.name]

    @property
    def is_running(self) -> bool:
        return self.name in self._processes.running and not self._is_paused

    def start(self) -> None:
        """Starts or resumes the node, without waiting for it."""
        if self.name not in self._processes.running:
            self._processes.start(self.name, self._command())
        elif self._is_paused:
            self.process.send_signal(signal.SIGCONT)
        self._is_paused = False

    def pause(self) -> None:
        """Freezes the node. Its connections stay open, but it answers nothing."""
        self.process.send_signal(signal.SIGSTOP)
        self._is_paused = True

    def stop(self, within: float = PATIENCE) -> None:
        """Sends SIGTERM, and fails unless the node exits with 0."""
        process = self.process
        self._processes.stop([self.name], within)
        if process.returncode != 0:
            raise Failed(f"{self.name} stopped with status {process.returncode}{self._processes.tail(self.name)}")

    def kill(self) -> None:
        self._processes.kill(self.name)

    def await_ready(self, within: float = PATIENCE) -> None:
        def is_ready() -> bool:
            self._processes.check_alive(self.name)
            answer = self.request("GET", "/readyz")
            return answer is not None and answer.status == 200

        until(f"{self.name} to be ready (see {self.log})", is_ready, within)

    def is_leader(self) -> bool:
        answer = self.request("GET", "/api/v1/state/keys?limit=1") if self.is_running else None
        return answer is not None and answer.status == 200 and answer.headers["Orc-Leader"] == self.name

    def request(
        self, method: str, target: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> "Answer | None":
        """Sends one request, as an administrator if access is on. Returns `None` if the node does not answer."""
        sent = {"Content-Type": "application/json", **(headers or {})}
        connection = http.client.HTTPConnection(self.host, self.port, timeout=PATIENCE)
        if self.cluster.admin_token:
            sent["Authorization"] = f"Bearer {self.cluster.admin_token}"
            context = ssl.create_default_context(cafile=self.cluster.ca)
            connection = http.client.HTTPSConnection(self.host, self.port, timeout=PATIENCE, context=context)
        try:
            connection.request(method, target, None if body is None else json.dumps(body), sent)
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def _command(self) -> list[str]:
        cluster, first = self.cluster, self.cluster.nodes[0]
        command = [str(cluster.binary), "server", f"--node-id={self.number}", f"--data-dir={self.data}"]
        command += [f"--listen={self.host}:{self.port}", f"--peer-listen={self.host}:{self.peer_port}"]
        command.append("--bootstrap" if self.number == 1 else f"--join={first.host}:{first.peer_port}")
        if cluster.access:
            command.append("--access=on")
        if cluster.key:
            command.append(f"--cluster-key={cluster.key}")
        return command + [f"--set={name}={value}" for name, value in cluster.settings.items()]


@dataclass(frozen=True)
class Answer:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body or "null")


@dataclass(frozen=True)
class Token:
    id: str
    secret: str


def program() -> Path:
    if not os.environ.get("ORC_BIN"):
        raise Failed("ORC_BIN is not set: set it to the program under test, such as target/debug/orc")
    return Path(os.environ["ORC_BIN"]).resolve()
