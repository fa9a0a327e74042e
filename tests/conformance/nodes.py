"""Starts, kills and restarts real nodes on the loopback interface. Needs only the standard library.

with Cluster(folder, size=3, access=True) as cluster:
    token = cluster.create_token("ann", "developer")
    cluster.leader().kill()
    cluster.call("PUT", "/state/keys/a", {"value": 1})
"""

import http.client
import json
import os
import random
import signal
import socket
import ssl
import subprocess
import time
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self, TypeVar

T = TypeVar("T")

# The longest wait for a condition, in seconds. It allows for a debug build on a busy machine.
PATIENCE = 45.0
# Below the ports of outgoing connections, so that the port of a killed node is still free when it restarts.
PORTS = range(10_000, 32_000)
# Tests must not depend on the free space of the machine.
DISK_SETTINGS = {"disk.low-percent": "0", "disk.low-bytes": "0", "disk.full-percent": "0"}

_ports_given: set[int] = set()


class Cluster:
    """Nodes with their data and logs in `folder`. They run while the `with` block does.

    `settings` are those of `orc server --set`. With `access`, the addresses are `https://`, `ca` is the file of the
    cluster's authority, and `call` uses `admin_token`.
    """

    def __init__(
        self, folder: Path, size: int = 1, *, access: bool = False, settings: Mapping[str, str] | None = None
    ) -> None:
        self.folder = folder
        self.access = access
        self.settings = {**DISK_SETTINGS, **(settings or {})}
        self.key = folder / "cluster.pem"
        self.ca = folder / "ca.pem"
        self.admin_token: str | None = None
        self.nodes = [Node(self, number) for number in range(1, size + 1)]

    def __enter__(self) -> Self:
        try:
            self._start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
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
            raise RuntimeError(f"{method} {path} failed with {answer.status}: {answer.body.decode()}")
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

    def _start(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        if self.access:
            orc("cluster", "key", "new", str(self.key))
        self.heal()
        if self.access:
            self._log_in()
        until("all nodes to become voters", lambda: self._count_voters() == len(self.nodes))

    def _count_voters(self) -> int:
        return sum(node["role"] in ("leader", "follower") for node in self.call("GET", "/cluster")["nodes"])

    def _log_in(self) -> None:
        first = self.nodes[0]
        self.ca.write_bytes(until("the authority", lambda: first.request("GET", "/api/v1/access/ca.pem")).body)
        created = orc("--local", str(first.data), "token", "create", "admin", "--role", "admin", "-o", "json")
        self.admin_token = json.loads(created)["token"]


class Node:
    """One `orc server`. It keeps its ports and its data when it restarts."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self.cluster = cluster
        self.number = number
        self.name = f"node-{number}"
        self.port = free_port()
        self.peer_port = free_port()
        self.url = f"{'https' if cluster.access else 'http'}://127.0.0.1:{self.port}"
        self.data = cluster.folder / self.name
        self.log = cluster.folder / f"{self.name}.log"
        self._process: subprocess.Popen[bytes] | None = None
        self._is_paused = False

    @property
    def is_running(self) -> bool:
        return self._process is not None and not self._is_paused

    def start(self) -> None:
        """Starts or resumes the node, without waiting for it."""
        if self._process is None:
            with self.log.open("ab") as log:
                self._process = subprocess.Popen(
                    self._command(), env=environment(), stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
        elif self._is_paused:
            self._process.send_signal(signal.SIGCONT)
        self._is_paused = False

    def pause(self) -> None:
        """Freezes the node. Its connections stay open, but it answers nothing."""
        if self._process is not None:
            self._process.send_signal(signal.SIGSTOP)
            self._is_paused = True

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def await_ready(self) -> None:
        def is_ready() -> bool:
            if self._process is None or self._process.poll() is not None:
                raise RuntimeError(f"{self.name} does not run. Its log:\n{self.log.read_text()[-4000:]}")
            answer = self.request("GET", "/readyz")
            return answer is not None and answer.status == 200

        until(f"{self.name} to be ready (see {self.log})", is_ready)

    def is_leader(self) -> bool:
        answer = self.request("GET", "/api/v1/state/keys?limit=1") if self.is_running else None
        return answer is not None and answer.status == 200 and answer.headers["Orc-Leader"] == self.name

    def request(
        self, method: str, target: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> "Answer | None":
        """Sends one request, as an administrator if access is on. Returns `None` if the node does not answer."""
        sent = {"Content-Type": "application/json", **(headers or {})}
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE)
        if self.cluster.admin_token:
            sent["Authorization"] = f"Bearer {self.cluster.admin_token}"
            context = ssl.create_default_context(cafile=self.cluster.ca)
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=PATIENCE, context=context)
        try:
            connection.request(method, target, None if body is None else json.dumps(body), sent)
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def _command(self) -> list[str]:
        cluster = self.cluster
        command = [str(program()), "server", f"--node-id={self.number}", f"--data-dir={self.data}"]
        command += [f"--listen=127.0.0.1:{self.port}", f"--peer-listen=127.0.0.1:{self.peer_port}"]
        command.append("--bootstrap" if self.number == 1 else f"--join=127.0.0.1:{cluster.nodes[0].peer_port}")
        if cluster.access:
            command += ["--access=on", f"--cluster-key={cluster.key}"]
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


def until(what: str, probe: Callable[[], T | None]) -> T:
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        if result := probe():
            return result
        time.sleep(0.03)
    raise TimeoutError(f"waited {PATIENCE:.0f} s for {what}")


def free_port() -> int:
    """Returns a loopback port on which no program listens. A process gets each port only once."""
    for port in random.sample(PORTS, 100):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            if port not in _ports_given:
                _ports_given.add(port)
                return port
    raise RuntimeError(f"found no free port from {PORTS.start} to {PORTS.stop}")


def orc(*arguments: str) -> str:
    """Runs a command of `orc` and returns its output."""
    done = subprocess.run(
        [program(), *arguments], env=environment(), capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    if done.returncode != 0:
        raise RuntimeError(f"`orc {' '.join(arguments)}` exited with {done.returncode}: {done.stderr}")
    return done.stdout


def program() -> Path:
    if not os.environ.get("ORC_BIN"):
        raise RuntimeError("ORC_BIN is not set: set it to the program under test, such as target/debug/orc")
    return Path(os.environ["ORC_BIN"]).resolve()


def environment() -> dict[str, str]:
    """The variables of this process, without those that would point `orc` or a library at the user's own cluster."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("ORC_")}
    return {**kept, "ORC_CONTEXT": "none"}
