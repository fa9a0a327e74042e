"""The WebSocket of one session."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import time
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any, cast
from urllib.parse import urlencode

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidStatus, WebSocketException
from websockets.frames import Frame, Opcode
from websockets.protocol import Event

from .. import __version__
from .._core.nodes import Node, Nodes, logger, path
from .._errors import OrcError, from_response
from .outbox import Outbox, encode

OPEN_TIMEOUT = 4.0
CLOSE_TIMEOUT = 1.0
PONG_TIMEOUT_MIN = 2.0
# A node that has been silent for this long will hardly confirm a close.
FROZEN_AFTER = 1.5
FROZEN_CLOSE_TIMEOUT = 0.05
FRAME_BYTES_MAX = 64 << 20

# At the level DEBUG, `websockets` logs the header with the token, and parts of frames with credentials and secrets.
_socket_logger = logger.getChild("socket")
_socket_logger.setLevel(logging.INFO)
# A handler that blocks the event loop uses up only one step of a time limit, however long it takes.
TIME_LIMIT_STEPS = 5


class Link:
    """An open socket. A broken connection is an `OrcError` that is retryable."""

    def __init__(self, socket: ClientConnection) -> None:
        self._socket = cast("_Socket", socket)
        self._received: deque[dict[str, Any]] = deque()
        self._writers: list[asyncio.Task[None]] = []
        self._outbox: Outbox | None = None
        self._is_leaving = False
        self._ping_wanted = asyncio.Event()
        self._heard_at = time.monotonic()

    @classmethod
    async def open(cls, nodes: Nodes, node: Node, component: str, query: Mapping[str, str]) -> Link:
        """Connects to a node. The error is retryable unless no node will accept this worker."""
        target = path("/api/v1/components/{}/connect", component) + "?" + urlencode(query)
        return cls(await open_socket(nodes, node, target))

    @property
    def silence(self) -> float:
        """The seconds since the last message, ping or pong."""
        return time.monotonic() - max(self._heard_at, self._socket.pinged_at)

    def ping(self) -> None:
        """Asks for a pong, which ends the `silence`."""
        self._ping_wanted.set()

    async def send(self, frame: bytes) -> None:
        """Sends a frame. Only `receive` reports a broken connection, because a `bye` may still be unread."""
        with contextlib.suppress(ConnectionClosed):
            await self._socket.send(frame, text=True)

    async def receive(self) -> dict[str, Any]:
        """Returns the next message."""
        while not self._received:
            try:
                frame = await self._socket.recv(decode=False)
            except ConnectionClosed as cause:
                raise broken("the connection broke") from cause
            self._heard_at = time.monotonic()
            for line in filter(bytes.strip, frame.split(b"\n")):
                try:
                    self._received.append({**json.loads(line)})
                except (ValueError, TypeError, RecursionError) as error:
                    logger.warning("ignored a message that cannot be read: %s", error)
        return self._received.popleft()

    @contextlib.contextmanager
    def time_limit(self, seconds: float) -> Iterator[None]:
        """Breaks the connection if the block takes longer. A ping from the node restarts the time."""
        # `asyncio.wait_for` can swallow a cancellation.
        loop, step = asyncio.get_running_loop(), seconds / TIME_LIMIT_STEPS
        timer: asyncio.TimerHandle

        def count_down(steps_left: int) -> None:
            nonlocal timer
            if time.monotonic() - self._socket.pinged_at < 2 * step:
                steps_left = TIME_LIMIT_STEPS - 1
            if steps_left:
                timer = loop.call_later(step, count_down, steps_left - 1)
            else:
                self._socket.transport.abort()

        timer = loop.call_later(step, count_down, TIME_LIMIT_STEPS - 1)
        try:
            yield
        finally:
            timer.cancel()

    def start_writing(self, outbox: Outbox, heartbeat_interval: float) -> None:
        """Sends the outbox and the heartbeats of the session, until the link is closed."""
        self._outbox = outbox
        self._writers = [
            asyncio.create_task(self._write(outbox)),
            asyncio.create_task(self._beat(outbox, heartbeat_interval / 3)),
            asyncio.create_task(self._probe(heartbeat_interval / 3)),
            asyncio.create_task(self._ping_on_request()),
        ]

    async def leave(self) -> None:
        """Sends what is waiting, and closes the socket. `receive` then reports the end."""
        assert self._outbox, "only a session that has begun is left"
        self._is_leaving = True
        self._outbox.flush()
        with self.time_limit(FROZEN_CLOSE_TIMEOUT if self.silence > FROZEN_AFTER else CLOSE_TIMEOUT):
            await self._writers[0]
            await self._socket.close()

    async def close(self, *, cleanly: bool) -> None:
        """After a clean close, the cluster does not wait for this worker to come back."""
        for writer in self._writers:
            writer.cancel()
        try:
            if cleanly:
                with self.time_limit(CLOSE_TIMEOUT):
                    await self._socket.close()
        finally:
            self._socket.transport.abort()

    async def _write(self, outbox: Outbox) -> None:
        is_last = False
        while not is_last:
            frames, is_last = await outbox.frames(), self._is_leaving
            for frame in frames:
                await self.send(frame)

    async def _beat(self, outbox: Outbox, interval: float) -> None:
        while True:
            await asyncio.sleep(interval)
            outbox.put(encode("heartbeat"))

    async def _probe(self, interval: float) -> None:
        """A node does not answer heartbeats, so a ping finds out whether it is still there."""
        with contextlib.suppress(ConnectionClosed):
            while True:
                await asyncio.sleep(interval)
                with self.time_limit(max(interval / 2, PONG_TIMEOUT_MIN)):
                    await (await self._socket.ping())

    async def _ping_on_request(self) -> None:
        with contextlib.suppress(ConnectionClosed):
            while await self._ping_wanted.wait():
                await (await self._socket.ping())
                self._ping_wanted.clear()
                self._heard_at = time.monotonic()


class _Socket(ClientConnection):
    """Notes the pings that a node sends while the worker's own pings wait behind log lines."""

    pinged_at = float("-inf")

    def process_event(self, event: Event) -> None:
        if isinstance(event, Frame) and event.opcode is Opcode.PING:
            self.pinged_at = time.monotonic()
        super().process_event(event)


class _DirectConnect(connect):
    def process_redirect(self, exc: Exception) -> Exception | str:
        """Follows no redirect, which could take the token to another host."""
        return exc


async def open_socket(
    nodes: Nodes, node: Node, target: str, kind: type[ClientConnection] = _Socket
) -> ClientConnection:
    """Opens a WebSocket with the worker's token. The error is retryable unless no node will accept it."""
    token = nodes.token
    try:
        socket = await _DirectConnect(
            "ws" + node.url.removeprefix("http") + target,
            additional_headers=nodes.authorization(node),
            user_agent_header=f"orc-python/{__version__}",
            ssl=nodes.tls if node.uses_tls else None,
            host=node.name.chosen or node.name.host,
            logger=_socket_logger,
            proxy=None,
            compression=None,
            open_timeout=OPEN_TIMEOUT,
            ping_interval=None,
            max_size=FRAME_BYTES_MAX,
            create_connection=kind,
        )
    except InvalidStatus as refusal:
        error = nodes.explain(node, _refusal(refusal.response.status_code, bytes(refusal.response.body)))
        if error.status == 401 and nodes.renew_token(token):
            error.retryable = True
        raise error from None
    except (OSError, EOFError, asyncio.TimeoutError, WebSocketException) as cause:
        error = broken(f"{node.url} cannot be reached: {str(cause) or 'timed out'}")
        raise nodes.no_answer(node, cause, error) from cause
    nodes.record_answer(node)
    return socket


def broken(detail: str) -> OrcError:
    """Returns the error after which a worker tries the next node."""
    hint = "check the address (ORC_ADDR), the certificate authority (ORC_CA), and that the node is running"
    return OrcError("UNREACHABLE", detail, hint=hint, retryable=True)


def _refusal(status: int, body: bytes) -> OrcError:
    error = from_response(status, body)
    if status == 426:
        error.detail = "a proxy between this worker and the node does not forward WebSockets"
        error.hint = "let the proxy forward the headers Upgrade and Connection, or connect to the node directly"
    elif status not in (401, 403) and (status == 408 or status >= 500 or error.code == f"HTTP_{status}"):
        # Any other answer of a proxy may be temporary, such as a 404 while it has no backend.
        error.retryable = True
    return error
