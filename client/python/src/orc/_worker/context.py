"""The object through which a handler learns about its attempt and reports on it."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Literal

from .._errors import UsageError
from .._values import Duration, Encoder, encode_json, json_bytes, seconds
from ..views import QuestionAnswer
from . import artifacts
from .failures import TaskError, parked
from .questions import Question, request_body

if TYPE_CHECKING:
    from .._api.orchestrator import Orchestrator, OrchestratorSync
    from .._core.nodes import Nodes
    from .outbox import Outbox

TRANSFER_TIMEOUTS: dict[str, Any] = {"timeout": "10m", "attempt_timeout": "1m"}


class Context:
    """The second argument of a task's handler. Any thread may use it.

    `Context()` belongs to no worker, and lets a test call a handler directly.

    Attributes:
        task_id: The id of the task.
        action: The name of the action.
        name: The name of the task.
        attempt: The number of this attempt, from 1.
        attempts_max: The number of the last attempt that the task's creator allows.
        token: The fencing token. It grows with each attempt, so another system can reject the writes of older ones.
        run_id: The run that the task belongs to, if any.
        step_id: The step that the task belongs to, if any.
        credential: The attempt's own secret token for the API. `None` if access to the cluster is open.
        trace: The W3C `traceparent` and `tracestate` of this attempt. Empty if the task is not part of a trace.
        vars: New values for variables of the run. They are set when the attempt completes. Only for steps.
    """

    def __init__(
        self, order: Mapping[str, Any] | None = None, outbox: Outbox | None = None, nodes: Nodes | None = None
    ) -> None:
        order = order or {}
        self.task_id: str = order.get("taskId", "")
        self.action: str = order.get("action", "")
        self.name: str = order.get("name", "")
        self.attempt: int = order.get("attempt", 1)
        self.attempts_max: int = order.get("attemptsMax", 1)
        self.token: int = order.get("token", 0)
        self.run_id: str | None = order.get("runId")
        self.step_id: str | None = order.get("stepId")
        self.credential: str | None = order.get("credential")
        self.trace: dict[str, str] = order.get("trace", {})
        self.vars: dict[str, Any] = {}
        self._outbox = outbox
        self._nodes = nodes
        self._encoder: Encoder = encode_json
        self._journal_length: int = order.get("journalLength", 0)
        self._secrets: Mapping[str, str] = order.get("secrets", {})
        self._time_limit: float | None = None
        self._deadline: float | None = None
        self._stopped = threading.Event()
        # Whether the attempt was cancelled or has timed out.
        self._was_interrupted = False
        # Set when the handler ends, which can be long before the event loop notices that.
        self._ended_in_time: bool | None = None
        self._is_parked = False
        self._has_flow = False
        self._on_park: Callable[[TaskError], None] | None = None
        # One future for each call of `ask` whose request is on its way.
        self._asking: set[asyncio.Future[None]] = set()

    @property
    def cancelled(self) -> bool:
        """Whether the handler should stop: the task was cancelled, timed out, parked, or went to another worker."""
        return self._stopped.is_set()

    @property
    def time_left(self) -> float | None:
        """The seconds until the attempt times out."""
        return None if self._deadline is None else max(self._deadline - time.monotonic(), 0)

    def raise_if_cancelled(self) -> None:
        """Ends the handler with a `TaskError` if it should stop."""
        if self._is_parked:
            raise parked()
        if self.cancelled:
            raise TaskError("CANCELLED", "the attempt was cancelled", retryable=False)

    def sleep(self, duration: Duration) -> None:
        """Blocks like `time.sleep`, but raises as soon as the handler should stop. Not for an `async def`."""
        self._stopped.wait(seconds(duration))
        self.raise_if_cancelled()

    def log(self, text: object, *, stream: Literal["stdout", "stderr"] = "stdout") -> None:
        """Adds lines to the log of the task, which `orc runs logs` and `orc task logs` show."""
        if stream not in ("stdout", "stderr"):
            raise UsageError(f"`stream` must be stdout or stderr, not {stream!r}")
        if self._outbox:
            for line in str(text).removesuffix("\n").split("\n"):
                self._outbox.log((self.task_id, self.token), stream, line)

    def heartbeat(self) -> None:
        """Shows that the handler makes progress. A task with a `heartbeatTimeout` fails without such calls."""
        if self._outbox:
            self._outbox.heartbeat((self.task_id, self.token))

    async def ask(self, question: Question) -> QuestionAnswer:
        """Returns a person's answer. Until there is one, it raises a `TaskError` that `except Exception` misses.

        The task then waits without a slot, whatever the handler returns or raises. The handler starts again once the
        question is answered.
        """
        from .._api.orchestrator import Orchestrator

        route, body = self._question_request(question)
        loop = asyncio.get_running_loop()
        self._asking.add(sent := loop.create_future())
        try:
            async with Orchestrator(**self._client_settings(None)) as client:
                asked = await client.request("POST", route, body=body)
        finally:
            self._asking.remove(sent)
            sent.set_result(None)
        # Parking would cancel the questions that the handler asks at the same time.
        if "answer" not in asked and (others := [each for each in self._asking.copy() if each.get_loop() is loop]):
            await asyncio.wait(others)
        return self._answer_or_park(asked)

    def ask_sync(self, question: Question) -> QuestionAnswer:
        """Like `ask`, for a blocking handler."""
        from .._api.orchestrator import OrchestratorSync

        route, body = self._question_request(question)
        with OrchestratorSync(**self._client_settings(None)) as client:
            return self._answer_or_park(client.request("POST", route, body=body))

    async def store(self, value: Any) -> dict[str, Any]:
        """Stores a value of any size as an artifact of the run, and returns a small reference to it."""
        from .._api.orchestrator import Orchestrator

        upload = await asyncio.to_thread(self._upload, value)
        async with Orchestrator(**self._client_settings(None), **TRANSFER_TIMEOUTS) as client:
            return artifacts.reference_of(await client.request(**upload))

    def store_sync(self, value: Any) -> dict[str, Any]:
        """Like `store`, for blocking code."""
        from .._api.orchestrator import OrchestratorSync

        with OrchestratorSync(**self._client_settings(None), **TRANSFER_TIMEOUTS) as client:
            return artifacts.reference_of(client.request(**self._upload(value)))

    async def fetch(self, reference: Mapping[str, Any]) -> Any:
        """Returns the JSON of a value that `store` has stored."""
        from .._api.orchestrator import Orchestrator

        async with Orchestrator(**self._client_settings(self.credential), **TRANSFER_TIMEOUTS) as client:
            content = await client.request("GET", artifacts.content_path(reference))
        return await asyncio.to_thread(artifacts.unpack, content)

    def fetch_sync(self, reference: Mapping[str, Any]) -> Any:
        """Like `fetch`, for blocking code."""
        from .._api.orchestrator import OrchestratorSync

        with OrchestratorSync(**self._client_settings(self.credential), **TRANSFER_TIMEOUTS) as client:
            return artifacts.unpack(client.request("GET", artifacts.content_path(reference)))

    def orchestrator(self) -> Orchestrator:
        """Returns a new client that acts as this attempt, with the `permissions` of its workflow."""
        from .._api.orchestrator import Orchestrator

        return Orchestrator(**self._client_settings(self.credential))

    def orchestrator_sync(self) -> OrchestratorSync:
        """Like `orchestrator`, for a blocking handler."""
        from .._api.orchestrator import OrchestratorSync

        return OrchestratorSync(**self._client_settings(self.credential))

    def _upload(self, value: Any) -> dict[str, Any]:
        return artifacts.upload(self.task_id, self.token, json_bytes(value, self._encoder))

    def _question_request(self, question: Question) -> tuple[str, dict[str, Any]]:
        if self._has_flow:
            detail = "the context's `ask` would interrupt the function's other steps: use `flow.ask`, outside a step"
            raise TaskError("FLOW_MISUSED", detail, retryable=False)
        return f"/tasks/{self.task_id}/questions", request_body(question, self.token)

    def _answer_or_park(self, asked: Mapping[str, Any]) -> QuestionAnswer:
        if "answer" in asked and not self._is_parked:
            return QuestionAnswer.parse(asked["answer"])
        raise self._park()

    def _park(self) -> TaskError:
        error = parked()
        if not self.cancelled:
            self._is_parked = True
            self._stopped.set()
            if self._on_park:
                self._on_park(error)
        return error

    def _restart_clock(self) -> None:
        if self._time_limit is not None:
            self._deadline = time.monotonic() + self._time_limit

    def _is_in_time(self) -> bool:
        """A handler that blocks the event loop can pass its deadline before the timer fires."""
        return not self._was_interrupted and self.time_left != 0

    def _client_settings(self, credential: str | None) -> dict[str, Any]:
        """Without a credential, the client has the token of the worker."""
        if self._nodes is None:
            return {"token": credential}
        nodes = self._nodes
        return {
            # With the leader first, the client of each attempt needs no search of its own.
            "nodes": nodes.addresses[nodes.preferred :] + nodes.addresses[: nodes.preferred],
            "ca": nodes.ca,
            "token": credential or nodes.token,
            "follow_leader": nodes.follows_leader,
        }
