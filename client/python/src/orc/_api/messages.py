"""Sends messages to components."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from .._core.connection import Call
from .._core.modes import Api, Mode, operation
from .._core.nodes import path
from .._errors import OrcError
from .._values import Duration, json_bytes, milliseconds, seconds
from ..views import Reply


class Messages(Api[Mode]):
    """Messages to components. A plain message has a reply. A durable one is stored until it is processed."""

    @operation
    async def send(self, component: str, type: str, payload: Any = None, *, timeout: Duration = 30) -> Any:
        """Returns the reply of a connected component. If the reply is an error, raises `OrcError` with its code."""
        reply = await self._ask(path("/components/{}/messages", component), type, payload, timeout)
        if error := reply.get("error"):
            detail = f"{component} answered: {error['message']}"
            raise OrcError(error["code"], detail, retryable=bool(error.get("retryable")))
        return reply.get("payload")

    @operation
    async def broadcast(self, type: str, payload: Any = None, *, timeout: Duration = 30) -> Sequence[Reply]:
        """Returns the replies of all connected components."""
        replies = await self._ask("/components/broadcast", type, payload, timeout)
        return [Reply.parse(reply) for reply in replies["responses"]]

    @operation
    async def send_durable(
        self, component: str, type: str, payload: Any = None, *, idempotency_key: str | None = None
    ) -> str:
        """Queues a message for a registered component, and returns the id of the message."""
        body = {"type": type, "payload": payload, "durable": True}
        queued = await self._connection.post(path("/components/{}/messages", component), body, idempotency_key)
        return str(queued["messageId"])

    @operation
    async def broadcast_durable(
        self, type: str, payload: Any = None, *, idempotency_key: str | None = None
    ) -> Sequence[str]:
        """Queues a message for each registered component, and returns the ids of the messages."""
        body = {"type": type, "payload": payload, "durable": True}
        queued = await self._connection.post("/components/broadcast", body, idempotency_key)
        return [message["messageId"] for message in queued["messages"]]

    async def _ask(self, target: str, type: str, payload: Any, timeout: Duration) -> Any:
        body = json_bytes({"type": type, "payload": payload}, self._connection.encoder)
        call = Call("POST", target, body, {"timeout": milliseconds(timeout)}, wait=seconds(timeout), once=True)
        async with self._connection.waits.messages:
            return await self._connection.call(call)
