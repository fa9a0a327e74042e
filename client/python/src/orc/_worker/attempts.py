"""The attempts that a worker holds, from their assignment until a node accepts or refuses their result."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import weakref
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from .._core.nodes import logger
from .._errors import OrcError
from .context import Context
from .failures import TaskError, error_body, no_verdict, parked
from .handlers import Task
from .outbox import AttemptId, Outbox, encode, reference
from .runner import Outcome, Runner, interrupt, is_current, outcome
from .settings import Settings

OUTPUT_BYTES_MAX = 256 << 10
# A result is sent again if the node has not answered within this time.
ANSWER_TIMEOUT = 10.0
# The time that may pass between an assignment and its arrival.
DELIVERY_SLACK = 5.0
# The share of its time limit for which an attempt waits for a stopped handler to leave its slot.
SLOT_WAIT_SHARE = 0.1
# A worker gives up when it has this many more stuck handlers than slots.
SPARE_HANDLERS = 32


@dataclass(eq=False)
class Attempt:
    """An attempt first waits for a slot, then is `running`, and then has a `result`."""

    context: Context
    handler: Task[..., Any] | None = None
    payload: Any = None
    heartbeat_timeout: float = math.inf
    grace: float = 0.0
    running: asyncio.Future[Outcome] | None = None
    stop_reason: TaskError | None = None
    result: bytes | None = None
    timer: asyncio.TimerHandle | None = None
    """Depending on the stage: the deadline, or the next sending of the result."""

    @property
    def id(self) -> AttemptId:
        return self.context.task_id, self.context.token

    @property
    def in_time(self) -> bytes:
        """The field `inTime` of the result. A node reads a result faster if this field is the last."""
        context = self.context
        was_ready = context._is_in_time() if context._ended_in_time is None else context._ended_in_time
        return b"true" if was_ready and not context._was_interrupted else b"false"

    def set_timer(self, timer: asyncio.TimerHandle | None) -> None:
        if self.timer:
            self.timer.cancel()
        self.timer = timer


class Attempts:
    """The cluster takes the slot of a stopped attempt for free, so a handler that does not end soon loses its slot."""

    def __init__(self, settings: Settings, runner: Runner, outbox: Outbox, drain: Callable[[], None]) -> None:
        self.failure: OrcError | None = None
        self._drain = drain
        self._settings = settings
        self._runner = runner
        self._outbox = outbox
        self._loop = asyncio.get_running_loop()
        self._held: dict[str, Attempt] = {}
        self._waiting: deque[Attempt] = deque()
        self._in_slots: set[Attempt] = set()
        # The attempts whose handlers still run after the grace time.
        self._stuck: set[Attempt] = set()
        self._warned_actions: set[str] = set()

    def __len__(self) -> int:
        return len(self._held)

    def has_running(self) -> bool:
        return any(attempt.result is None for attempt in self._held.values())

    def references(self) -> list[dict[str, Any]]:
        """Returns the `held` field of `hello`."""
        return [reference(attempt.id) for attempt in self._held.values()]

    def heartbeat_timeout(self) -> float:
        """Returns the shortest `heartbeatTimeout` of the attempts, in seconds."""
        return min((attempt.heartbeat_timeout for attempt in self._held.values()), default=math.inf)

    def begin_session(self) -> None:
        """Sends all results that no node has answered."""
        for attempt in self._held.values():
            self._send_result(attempt)

    def start(self, order: Mapping[str, Any], time_left: float | None) -> None:
        """Handles `task`. `time_left` is the number of seconds until the cluster's deadline."""
        if older := self._held.get(order["taskId"]):
            if older.context.token >= order["token"]:
                return
            self._abandon(older)
        context = Context(order, self._outbox, self._settings.nodes)
        context._encoder = self._settings.encoder
        attempt = self._held[context.task_id] = Attempt(context, self._settings.tasks.get(context.action))
        if attempt.handler is None:
            detail = f"this worker has no handler for {context.action}"
            self._end(attempt, TaskError("ACTION_UNKNOWN", detail, retryable=False))
            return
        attempt.payload = order.get("payload")
        attempt.heartbeat_timeout = (order.get("heartbeatTimeout") or math.inf) / 1000
        attempt.grace = order["grace"]["stop"] / 1000 if "grace" in order else self._settings.cancel_grace
        self._limit(attempt, attempt.handler, time_left)
        self._waiting.append(attempt)
        self._fill_slots()
        if attempt.running is None:
            context.log("waiting for a slot: a handler that was asked to stop is still running", stream="stderr")
            limit = min(math.inf if context.time_left is None else context.time_left, attempt.heartbeat_timeout)
            self._loop.call_later(min(limit * SLOT_WAIT_SHARE, self._settings.cancel_grace), self._make_room, attempt)

    def cancel(self, order: Mapping[str, Any]) -> None:
        """Handles `cancel`. The node expects a result even for an attempt that this worker does not know."""
        reason = TaskError("CANCELLED", order.get("reason", ""), retryable=False)
        if order["taskId"] not in self._held:
            self._held[order["taskId"]] = Attempt(Context(order))
        if attempt := self._find(order):
            self._interrupt(attempt, reason)
            if attempt.context._was_interrupted and not attempt.result:
                # The cluster need not wait for a result that was in time.
                self._outbox.put(encode("heartbeat", attempts=[reference(attempt.id)], inTime=False))

    def forget(self, answer: Mapping[str, Any]) -> None:
        """Handles `accepted` and `refused`."""
        if attempt := self._find(answer):
            self._abandon(attempt)

    def postpone(self, answer: Mapping[str, Any]) -> None:
        """Handles `retry`."""
        if (attempt := self._find(answer)) and attempt.result:
            attempt.set_timer(self._loop.call_later(answer["retryAfter"] / 1000, self._send_result, attempt))

    def abandon_all(self) -> None:
        """Asks all handlers to stop, and reports no more results. `Runner.close` interrupts the coroutines."""
        for attempt in self._held.values():
            attempt.set_timer(None)
            attempt.context._stopped.set()
        self._held.clear()
        self._waiting.clear()

    def _find(self, message: Mapping[str, Any]) -> Attempt | None:
        attempt = self._held.get(message["taskId"])
        return attempt if attempt and attempt.context.token == message["token"] else None

    def _limit(self, attempt: Attempt, handler: Task[..., Any], time_left: float | None) -> None:
        """Applies the lower one of the creator's and the decorator's time limit."""
        own_limit = None if handler.timeout_ms is None else handler.timeout_ms / 1000
        has_less_time = own_limit is not None and time_left is not None and time_left + DELIVERY_SLACK < own_limit
        has_fewer_attempts = handler.retries is not None and attempt.context.attempts_max <= handler.retries
        if (has_less_time or has_fewer_attempts) and handler.name not in self._warned_actions:
            self._warned_actions.add(handler.name)
            logger.warning(
                "@task(%r) asks for %s, but the creator of %s allows less: set these fields on the step or task",
                *(handler.name, handler.limits, attempt.context.task_id),
            )
        limit = min((each for each in (own_limit, time_left) if each is not None), default=None)
        if limit is not None:
            attempt.context._time_limit = limit
            attempt.context._restart_clock()
            attempt.set_timer(self._loop.call_later(limit, self._time_out, attempt))

    def _fill_slots(self) -> None:
        while len(self._in_slots) < self._settings.slots and self._waiting:
            self._run(self._waiting.popleft())

    def _make_room(self, attempt: Attempt) -> None:
        if attempt in self._waiting and (stopped := [each for each in self._in_slots if each.stop_reason]):
            self._in_slots.remove(stopped[0])
            self._waiting.remove(attempt)
            self._run(attempt)

    def _run(self, attempt: Attempt) -> None:
        def ended(running: asyncio.Future[Outcome]) -> None:
            self._in_slots.discard(attempt)
            self._stuck.discard(attempt)
            attempt.context._on_park = None
            self._end(attempt, _stopped(attempt.stop_reason, running) if attempt.stop_reason else outcome(running))
            self._fill_slots()

        assert attempt.handler, "an attempt without a handler ends before it waits for a slot"
        self._in_slots.add(attempt)
        attempt.context._on_park = partial(self._park, attempt)
        attempt.running = self._runner.start(attempt.handler, attempt.payload, attempt.context)
        attempt.running.add_done_callback(ended)

    def _time_out(self, attempt: Attempt) -> None:
        # Each write to the journal moves the deadline.
        if time_left := attempt.context.time_left:
            attempt.set_timer(self._loop.call_later(time_left, self._time_out, attempt))
            return
        self._interrupt(attempt, TaskError("TASK_TIMEOUT", "the attempt did not end before its deadline"))

    def _interrupt(self, attempt: Attempt, reason: TaskError) -> None:
        """A handler that has just ended in time keeps its result."""
        if not attempt.context._ended_in_time:
            attempt.context._was_interrupted = True
            self._stop(attempt, reason)

    def _park(self, attempt: Attempt, raised: TaskError) -> None:
        """Stops a handler in which `ask` is about to raise an error. Any thread may call this."""

        def stop() -> None:
            # The thread of a handler can outlive the loop.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._stop, attempt, parked())

        if not is_current(attempt.running):
            stop()
            return
        # The error itself ends this coroutine, and a cancellation would break its `finally` and `async with` blocks.
        # So the cancellation waits until the handler drops the error, or until the grace time is over.
        weakref.finalize(raised, stop)
        self._loop.call_later(attempt.grace, stop)

    def _stop(self, attempt: Attempt, reason: TaskError) -> None:
        """The attempt fails with `reason` when its handler has ended, or else after the grace time."""
        if attempt.stop_reason or attempt.result:
            return
        attempt.stop_reason = reason
        attempt.context._stopped.set()
        if attempt.running:
            interrupt(attempt.running)
            grace = self._loop.call_later(attempt.grace, self._give_up, attempt, reason)
            attempt.running.add_done_callback(lambda _: grace.cancel())
        else:
            if attempt in self._waiting:
                self._waiting.remove(attempt)
            self._end(attempt, reason)

    def _give_up(self, attempt: Attempt, reason: TaskError) -> None:
        action = attempt.context.action
        logger.warning("the handler of %s ignores `ctx.cancelled`, and runs on without a slot", action)
        self._in_slots.discard(attempt)
        self._stuck.add(attempt)
        if len(self._stuck) >= self._settings.slots + SPARE_HANDLERS and not self.failure:
            detail = f"{len(self._stuck)} handlers still run after they were asked to stop, the last one of {action}"
            self.failure = OrcError("HANDLERS_STUCK", detail, hint="give their calls timeouts, and restart the process")
            logger.error("the worker drains and gives up: %s", self.failure)
            self._drain()
        self._end(attempt, reason)
        self._fill_slots()

    def _abandon(self, attempt: Attempt) -> None:
        del self._held[attempt.context.task_id]
        if not attempt.result:
            self._stop(attempt, TaskError("CANCELLED", "the attempt is no longer assigned to this worker"))
        attempt.set_timer(None)

    def _end(self, attempt: Attempt, ended: Outcome) -> None:
        if attempt.result is None and self._held.get(attempt.context.task_id) is attempt:
            if attempt.context._is_parked:
                ended = parked()
            attempt.result = self._complete(attempt, ended) if isinstance(ended, bytes) else self._fail(attempt, ended)
            self._send_result(attempt)

    def _complete(self, attempt: Attempt, output: bytes) -> bytes:
        variables = self._runner.encode(attempt.context.vars) if attempt.context.vars else b""
        if isinstance(variables, TaskError):
            return self._fail(attempt, variables)
        if (size := max(len(output), len(variables))) > OUTPUT_BYTES_MAX:
            detail = (
                f"the result has {size} bytes, the limit is {OUTPUT_BYTES_MAX}: return the reference of `ctx.store`"
            )
            return self._fail(attempt, TaskError("INVALID_OUTPUT", detail, retryable=False))
        return encode(
            "complete", **reference(attempt.id), output=output, vars=variables or None, inTime=attempt.in_time
        )

    def _fail(self, attempt: Attempt, error: TaskError) -> bytes:
        body, retries = error_body(error), attempt.handler.retries if attempt.handler else None
        # At the creator's last attempt, the cluster ends the task by itself, and reports that all attempts failed.
        if retries is not None and retries < attempt.context.attempt < attempt.context.attempts_max:
            body["retryable"] = False
        encoded = None if error.output is None else self._runner.encode(error.output)
        output = encoded if isinstance(encoded, bytes) and len(encoded) <= OUTPUT_BYTES_MAX else None
        fields = {"error": body, "retryAfter": error.retry_after_ms, **no_verdict(error), "output": output}
        return encode("fail", **reference(attempt.id), **fields, inTime=attempt.in_time)

    def _send_result(self, attempt: Attempt) -> None:
        if attempt.result:
            self._outbox.put(attempt.result)
            attempt.set_timer(self._loop.call_later(ANSWER_TIMEOUT, self._send_result, attempt))


def _stopped(reason: TaskError, running: asyncio.Future[Outcome]) -> TaskError:
    """A stopped attempt fails with `reason`, but cleanup can read the output that its handler returned or raised."""
    late = outcome(running)
    reason.output = json.loads(late) if isinstance(late, bytes) else late.output
    return reason
