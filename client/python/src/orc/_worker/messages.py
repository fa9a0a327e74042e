"""Handles the messages that are sent to a worker: plain ones concurrently, durable ones in order."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any

from .failures import TaskError, error_body
from .handlers import MessageHandler
from .outbox import Outbox, encode
from .runner import Outcome, Runner, interrupt, outcome

HANDLING_MAX = 64
# A reply is one line of a frame, and a frame has at most 1 MiB.
REPLY_BYTES_MAX = (1 << 20) - 4096
HANDLED_IDS_MAX = 1024

Order = Mapping[str, Any]


class Messages:
    """Answers plain messages."""

    def __init__(self, handlers: Mapping[str, MessageHandler[..., Any]], runner: Runner, outbox: Outbox) -> None:
        self._handlers = {"ping": MessageHandler("ping", _ping), **handlers}
        self._runner = runner
        self._outbox = outbox
        self._loop = asyncio.get_running_loop()
        self.handling_count = 0

    def receive(self, order: Order, time_left: float) -> None:
        """Handles `message`. The sender stops waiting after `time_left` seconds."""
        if self.handling_count >= HANDLING_MAX:
            self._reply(order, TaskError("BUSY", f"{HANDLING_MAX} messages are being handled"))
            return

        def ended(result: Outcome) -> None:
            self.handling_count -= 1
            timer.cancel()
            if self._loop.time() < timer.when():
                self._reply(order, result)

        self.handling_count += 1
        timer = self._loop.call_later(time_left, interrupt, self.run(order, ended))

    def run(self, order: Order, ended: Callable[[Outcome], None]) -> asyncio.Future[Outcome]:
        """Starts the handler of a plain or durable message."""
        if handler := self._handlers.get(order["messageType"]):
            running = self._runner.start(handler, order.get("payload"), None)
        else:
            running, detail = self._loop.create_future(), f"this component has no handler for {order['messageType']}"
            running.set_result(TaskError("NO_HANDLER", detail, retryable=False))
        running.add_done_callback(lambda _: ended(outcome(running)))
        return running

    def _reply(self, order: Order, result: Outcome) -> None:
        if isinstance(result, bytes) and len(result) > REPLY_BYTES_MAX:
            detail = f"the reply has {len(result)} bytes, the limit is {REPLY_BYTES_MAX}"
            result = TaskError("INVALID_OUTPUT", detail, retryable=False)
        answer = {"payload": result} if isinstance(result, bytes) else {"error": error_body(result)}
        self._outbox.put(encode("reply", messageId=order["messageId"], **answer))


async def _ping(payload: Any) -> Any:
    return payload


class DurableMessages:
    """Processes durable messages one at a time.

    The cluster delivers them in rounds. After a message that is not acknowledged, it delivers that message and all
    later ones again in a new round, so the rest of the old round must be skipped.
    """

    def __init__(self, messages: Messages, outbox: Outbox) -> None:
        self._messages = messages
        self._outbox = outbox
        self._waiting: deque[Order] = deque()
        self._is_handling = False
        self._session = 0
        self._failed_round = -1
        # The round of each answer that the node has not settled, by its token.
        self._rounds: dict[int, int] = {}
        # The ids of processed messages whose `ack` is not settled, oldest first. They are not processed again.
        self._handled: dict[str, None] = {}

    @property
    def is_busy(self) -> bool:
        """Whether a message is waiting or being processed."""
        return self._is_handling or bool(self._waiting)

    def begin_session(self) -> None:
        """Forgets the deliveries of the previous session. The cluster repeats them."""
        self._session += 1
        self._waiting.clear()
        self._rounds.clear()
        self._failed_round = -1

    def receive(self, order: Order) -> None:
        """Handles `durable`."""
        if order["round"] > self._failed_round:
            self._waiting = deque(waiting for waiting in self._waiting if waiting["round"] >= order["round"])
            self._waiting.append(order)
            self._advance()

    def settle(self, settled: Order) -> None:
        """Handles `settled`."""
        answered_round = self._rounds.pop(settled["token"], None)
        if not settled.get("stale"):
            self._handled.pop(settled["messageId"], None)
        elif answered_round is not None:
            self._skip(answered_round)

    def _advance(self) -> None:
        while self._waiting:
            # A duplicate does not wait for the running handler, because its delivery could expire meanwhile.
            if self._waiting[0]["messageId"] in self._handled:
                self._answer(self._waiting.popleft(), None)
            elif self._is_handling:
                return
            else:
                self._begin(self._waiting.popleft())

    def _begin(self, order: Order) -> None:
        session = self._session

        def ended(result: Outcome) -> None:
            self._is_handling = False
            error = result if isinstance(result, TaskError) else None
            if error is None:
                self._handled[order["messageId"]] = None
                if len(self._handled) > HANDLED_IDS_MAX:
                    del self._handled[next(iter(self._handled))]
            if session == self._session:
                self._answer(order, error)
            self._advance()

        self._is_handling = True
        self._messages.run(order, ended)

    def _answer(self, order: Order, error: TaskError | None) -> None:
        self._rounds[order["token"]] = order["round"]
        delivery = {"messageId": order["messageId"], "token": order["token"]}
        if error is None:
            self._outbox.put(encode("ack", **delivery))
        else:
            self._skip(order["round"])
            self._outbox.put(encode("nack", **delivery, error=error_body(error), retryAfter=error.retry_after_ms))

    def _skip(self, failed_round: int) -> None:
        self._failed_round = max(self._failed_round, failed_round)
        self._waiting = deque(order for order in self._waiting if order["round"] > self._failed_round)
