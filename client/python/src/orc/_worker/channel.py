"""The call channel over which a worker's durable functions reach their journals.

All functions share one WebSocket, which opens at the first call. A call on it needs a fraction of the processor time
of an HTTP request. Each call is safe to repeat, so the channel repeats it on one node after another until it has an
answer.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import time
from collections.abc import Callable
from typing import Any, cast

from websockets.asyncio.client import ClientConnection
from websockets.exceptions import ConnectionClosed
from websockets.frames import Frame, Opcode
from websockets.protocol import Event, State

from .._core.nodes import PAUSE_MAX, Nodes
from .._errors import OrcError, from_response
from .link import broken, open_socket

ANSWER_TIMEOUT = 5.0
# The session's node is usually the leader, so the channel returns to it this long after a failure.
RETURN_AFTER = 60.0

Answer = tuple[dict[str, Any], bytes]
"""The first line of a response, and its body."""


class Channel:
    """Calls the node of the worker's session, or the next one that answers."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._position = self._session_position = 0
        self._left_at = 0.0
        self._line: _Line | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def move_to(self, position: int) -> None:
        """Follows a new session. The calls in flight are repeated there."""
        self._position = self._session_position = position
        if self._line and self._line.position != position:
            self._line.abort()

    async def post(self, target: str, body: bytes, wait: float = 0) -> Any:
        """Returns the JSON of the answer. Raises an `OrcError` that no repetition can help."""
        if self._position != self._session_position and time.monotonic() > self._left_at + RETURN_AFTER:
            self.move_to(self._session_position)
        failure_count = 0
        while True:
            line, pause = self._open_line(), None
            try:
                head, content = await line.call(target, body, ANSWER_TIMEOUT + wait)
                if 200 <= head["status"] < 300:
                    return json.loads(content.decode())
                error = self._nodes.explain(self._nodes[line.position], from_response(head["status"], content))
                error.retryable |= error.status == 401 and self._nodes.renew_token(line.token)
            except OrcError as failure:
                error = failure
            if not error.retryable:
                raise error
            if error.status == 429:
                pause = PAUSE_MAX
            else:
                await self._leave(line)
            failure_count += 1
            await asyncio.sleep(pause or self._nodes.pause(failure_count))

    async def close(self) -> None:
        """Closes the socket."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _open_line(self) -> _Line:
        if self._line is None or self._line.failure:
            self._line = _Line(self._nodes, self._position)
            self._tasks.add(self._line.task)
            self._line.task.add_done_callback(self._tasks.discard)
        return self._line

    async def _leave(self, line: _Line) -> None:
        """Of the calls that fail together, only the first chooses the next node."""
        line.abort()
        if line is self._line and line.position == self._position:
            self._line, self._position = None, (line.position + 1) % len(self._nodes)
            self._left_at = time.monotonic()
            if (name := self._nodes[line.position].name).may_be_shared:
                await asyncio.to_thread(name.leave, line.address)


class _Line:
    """One socket, from its opening until its `failure`."""

    def __init__(self, nodes: Nodes, position: int) -> None:
        self.position = position
        self.token = nodes.token
        self.address = nodes[position].name.chosen
        self.failure: OrcError | None = None
        self._loop = asyncio.get_running_loop()
        self._socket: _CallSocket | None = None
        self._settled = asyncio.Event()
        self._ids = itertools.count(1)
        self._answers: dict[int, asyncio.Future[Answer | None]] = {}
        self._deadlines: dict[int, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self.task = self._loop.create_task(self._receive(nodes))

    async def call(self, target: str, body: bytes, timeout: float) -> Answer:
        await self._settled.wait()
        if self.failure:
            raise self.failure
        assert self._socket, "a line that has not failed is open"
        number = next(self._ids)
        answer: asyncio.Future[Answer | None] = self._loop.create_future()
        self._answers[number] = answer
        deadline = self._deadlines[number] = self._loop.time() + timeout
        if self._timer is None or deadline < self._timer.when():
            self._check_deadlines()
        try:
            self._socket.send_now(b'{"id":%d,"method":"POST","target":"%b"}\n%b' % (number, target.encode(), body))
            if result := await answer:
                return result
            raise self.failure or AssertionError("a call without an answer has a failure")
        finally:
            del self._deadlines[number]
            if self._answers.pop(number, None) and not self.failure:
                self._socket.send_now(f'{{"cancel":{number}}}')

    def _check_deadlines(self) -> None:
        """One timer serves all calls, because most have their answer long before it fires."""
        if self._timer:
            self._timer.cancel()
        self._timer = None
        if (earliest := min(self._deadlines.values(), default=None)) is None:
            return
        if earliest <= self._loop.time():
            self.abort()
        else:
            self._timer = self._loop.call_at(earliest, self._check_deadlines)

    def abort(self) -> None:
        """Fails all calls."""
        self.failure = self.failure or broken("the call channel broke")
        self.task.cancel()
        self._settled.set()
        if self._timer:
            self._timer.cancel()
        if self._socket:
            self._socket.transport.abort()
        while self._answers:
            if not (answer := self._answers.popitem()[1]).done():
                answer.set_result(None)

    async def _receive(self, nodes: Nodes) -> None:
        try:
            socket = await open_socket(nodes, nodes[self.position], "/api/v1/calls", _CallSocket)
            self._socket = cast(_CallSocket, socket)
            self._socket.on_message = self._deliver
            self._settled.set()
            while True:
                self._deliver(await socket.recv(decode=False))
        except OrcError as error:
            self.failure = error
        except ConnectionClosed:
            pass
        finally:
            self.abort()

    def _deliver(self, message: bytes) -> None:
        first_line, _, content = message.partition(b"\n")
        try:
            head = json.loads(first_line.decode())
            answer = self._answers.pop(head["id"], None)
        except (ValueError, KeyError, TypeError):
            self.abort()
            return
        if answer and not answer.done():
            answer.set_result((head, content))


class _CallSocket(ClientConnection):
    """Sends and receives without `send` and `recv`, which cost several coroutines and a turn of the event loop."""

    on_message: Callable[[bytes], None] | None = None
    """Gets each binary message that is one frame. `recv` returns the others, such as those that a proxy has split."""

    def process_event(self, event: Event) -> None:
        if self.on_message and isinstance(event, Frame) and event.fin and event.opcode is Opcode.BINARY:
            self.on_message(bytes(event.data))
        else:
            super().process_event(event)

    def send_now(self, message: bytes | str) -> None:
        """Does nothing on a closed socket, which `recv` reports.

        The buffer needs no limit of its own: each caller waits for its answer, and a timeout aborts the socket.
        """
        if self.protocol.state is not State.OPEN or self.transport.is_closing():
            return
        if isinstance(message, str):
            self.protocol.send_text(message.encode())
        else:
            self.protocol.send_binary(message)
        self.transport.write(b"".join(self.protocol.data_to_send()))
