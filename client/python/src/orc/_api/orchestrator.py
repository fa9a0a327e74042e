"""The two clients."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from typing import Any, ClassVar

from .._core.connection import Call, Connection, decode
from .._core.drivers import AsyncDriver, BlockingDriver, Driver
from .._core.modes import Api, Async, Mode, Sync, operation
from .._core.nodes import Nodes
from .._errors import UsageError
from .._values import Duration, Encoder, encode_json, seconds
from .approvals import Approvals
from .events import Events
from .messages import Messages
from .repos import Repos
from .runs import RunHandle, Runs, start_body
from .state import State
from .tasks import Tasks
from .workflows import Workflows

# The routes on which a `POST` takes effect again although it has the same idempotency key.
NOT_IDEMPOTENT = re.compile(
    r"/access/(tokens|invites|session|key/rotate)"
    r"|/cluster/transfer-leadership"
    r"|/components/(broadcast|[^/]+/(messages|poll))"
    r"|/tasks/[^/]+/(logs|artifacts|caches)"
)


class Client(Api[Mode]):
    """The calls that both clients have."""

    _driver: ClassVar[type[Driver]]

    def __init__(
        self,
        nodes: str | Iterable[str] | None = None,
        *,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        timeout: Duration = 30,
        attempt_timeout: Duration = 5,
        encoder: Encoder = encode_json,
        follow_leader: bool = True,
    ) -> None:
        """Creates a client. It connects at its first call.

        Args:
            nodes: Addresses, as a list or separated by commas. Default: `ORC_ADDR`, or else `127.0.0.1:7420`.
            token: Identifies the caller. It is sent only over TLS or to loopback. Default: `ORC_TOKEN`.
            token_file: A file with the token, which is read again after a 401. Default: `ORC_TOKEN_FILE`.
            ca: Further certificate authorities, as PEM text or a path. Default: `ORC_CA`.
            timeout: The time limit of a call with all its retries.
            attempt_timeout: How long a node may be silent before the next one is tried.
            encoder: Writes the bodies of requests as JSON.
            follow_leader: With several addresses, calls go to the leader.
        """
        cluster = Nodes(nodes, token, token_file, ca, follow_leader=follow_leader)
        driver = self._driver(cluster.tls)
        super().__init__(Connection(cluster, driver, encoder, seconds(timeout), seconds(attempt_timeout)))
        self.runs: Runs[Mode] = Runs(self._connection)
        self.workflows: Workflows[Mode] = Workflows(self._connection)
        self.repos: Repos[Mode] = Repos(self._connection)
        self.tasks: Tasks[Mode] = Tasks(self._connection)
        self.state: State[Mode] = State(self._connection)
        self.events: Events[Mode] = Events(self._connection)
        self.messages: Messages[Mode] = Messages(self._connection)
        self.approvals: Approvals[Mode] = Approvals(self._connection)

    @operation
    async def run(self, workflow: str | Mapping[str, Any], /, **inputs: Any) -> RunHandle[Mode]:
        """Starts a stored workflow or a definition. Every keyword is an input; `runs.start` has the options."""
        started = await self._connection.post("/runs", start_body(workflow, inputs))
        return RunHandle(self._connection, started["runId"])

    @operation
    async def status(self) -> Mapping[str, Any]:
        """Returns the health of the cluster and its counts of runs, tasks and components."""
        return dict(await self._connection.get("/status"))

    @operation
    async def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        wait: Duration = 0,
        idempotency_key: str | None = None,
    ) -> Any:
        """Calls any route, with the same failover and retries as the other methods.

        Args:
            method: Such as `GET` or `POST`.
            path: The path after `/api/v1`, such as `/schedules`, with its segments percent-encoded.
            body: A value for JSON, or bytes that are sent as they are.
            query: The query parameters. `None` is left out, and a list is joined with commas.
            headers: Further headers.
            wait: How long the node may hold the request, if it is a long poll.
            idempotency_key: Replaces the random key of a write.

        Returns:
            The value of a JSON answer, `None` for an empty answer, or else its bytes.
        """
        if not path.startswith("/") or re.search(r"[?#]", path):
            raise UsageError(f"{path!r} is not a path: begin with a slash, and pass parameters as `query`")
        method = method.upper()
        once = method == "POST" and NOT_IDEMPOTENT.fullmatch(path) is not None
        call = Call(method, path, body, query or {}, headers or {}, idempotency_key, seconds(wait), once)
        answer = await self._connection.send(call)
        is_json = re.match(r"application/([a-z]+\+)?json\b", answer.response.headers.get("content-type", ""))
        return decode(answer.body) if is_json else answer.body or None

    @operation
    async def close(self) -> None:
        """Closes all connections."""
        await self._connection.close()


class Orchestrator(Client[Async]):
    """The client for asyncio. Use it in one event loop, with `async with`."""

    _driver = AsyncDriver

    async def __aenter__(self) -> Orchestrator:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class OrchestratorSync(Client[Sync]):
    """The client whose calls block. It needs no event loop, and threads may share it. Use it with `with`."""

    _driver = BlockingDriver

    def __enter__(self) -> OrchestratorSync:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
