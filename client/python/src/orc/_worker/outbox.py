"""The messages that wait for the socket of the session."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

from .._values import json_bytes

AttemptId = tuple[str, int]
"""The id of a task and the token of its attempt."""

BATCH_DELAY = 0.05
BATCH_BYTES_MAX = 256 << 10
LOG_BYTES_MAX = 1 << 20
QUIET_BYTES_MAX = 64 << 10
LINE_BYTES_MAX = 16 << 10
END_BYTES = 2 << 10
LOG_WAIT_MAX = 1.0


class Outbox:
    """Only the event loop calls `put`. Any thread may call `log` and `heartbeat`, which are sent in batches."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.get_ident()
        self._is_due = asyncio.Event()
        self._messages: list[bytes] = []
        # The condition guards the fields below it, and notifies threads when the log has room again.
        self._room = threading.Condition()
        self._lines: dict[AttemptId, list[bytes]] = {}
        self._log_bytes = 0
        self._attempt_bytes: Counter[AttemptId] = Counter()
        self._dropped: Counter[AttemptId] = Counter()
        self._alive: set[AttemptId] = set()
        self._is_scheduled = False

    def put(self, message: bytes) -> None:
        """Queues an encoded message for the current session."""
        self._messages.append(message)
        self._is_due.set()

    def begin_session(self) -> None:
        """Discards the messages that were meant for the previous session. Log lines stay."""
        self._messages.clear()

    def flush(self) -> None:
        """Makes `frames` return without waiting for a batch."""
        self._is_due.set()

    def log(self, attempt: AttemptId, stream: str, text: str) -> None:
        """Buffers a line. If the buffer is full, a thread waits briefly. After that, the line is dropped."""
        for part in _shorten(text):
            self._buffer(attempt, _log_line(stream, part))

    def _buffer(self, attempt: AttemptId, line: bytes) -> None:
        with self._room:
            if threading.get_ident() != self._loop_thread and not self._dropped:
                self._room.wait_for(lambda: self._log_bytes < LOG_BYTES_MAX, LOG_WAIT_MAX)
            # A flood of one attempt leaves room for the others.
            is_quiet = self._attempt_bytes[attempt] < QUIET_BYTES_MAX
            if self._log_bytes < LOG_BYTES_MAX * (2 if is_quiet else 1):
                self._attempt_bytes[attempt] += len(line)
                self._lines.setdefault(attempt, []).append(line)
                self._log_bytes += len(line)
            else:
                self._dropped[attempt] += 1
            self._schedule()

    def heartbeat(self, attempt: AttemptId) -> None:
        """Lists an attempt in the next heartbeat."""
        with self._room:
            self._alive.add(attempt)
            self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            # The thread of a handler can outlive the loop.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._loop.call_later, BATCH_DELAY, self._is_due.set)

    async def frames(self) -> list[bytes]:
        """Waits for messages and returns them as frames. Log lines come before the results of their attempts."""
        await self._is_due.wait()
        self._is_due.clear()
        messages, self._messages = [*self._take_reports(), *self._messages], []
        return [b"\n".join(batch) for batch in _batches(messages)]

    def _take_reports(self) -> Iterator[bytes]:
        with self._room:
            lines, dropped, alive = self._lines, self._dropped, self._alive
            self._lines, self._dropped, self._alive = {}, Counter(), set()
            self._log_bytes, self._is_scheduled = 0, False
            self._attempt_bytes.clear()
            self._room.notify_all()
        if alive:
            yield encode("heartbeat", attempts=[reference(attempt) for attempt in alive])
        for attempt, count in dropped.items():
            notice = f"{count} lines were dropped here: the worker could not send them fast enough"
            lines.setdefault(attempt, []).append(_log_line("system", notice))
        for attempt, logged in lines.items():
            for batch in _batches(logged):
                yield encode("log", **reference(attempt), lines=b"[%b]" % b",".join(batch))


def reference(attempt: AttemptId) -> dict[str, Any]:
    """Returns the fields that name an attempt."""
    return {"taskId": attempt[0], "token": attempt[1]}


def encode(type: str, **fields: Any) -> bytes:
    """Encodes a message without its `None` fields. Bytes are JSON already.

    They come last, so that the node can identify the attempt even if a user's encoder wrote invalid JSON.
    """
    plain = {name: value for name, value in fields.items() if value is not None and not isinstance(value, bytes)}
    encoded = (b',"%b":%b' % (name.encode(), value) for name, value in fields.items() if isinstance(value, bytes))
    return b"".join([json_bytes({"type": type, **plain})[:-1], *encoded, b"}"])


def _shorten(line: str) -> list[str]:
    """Returns a line, or its beginning and its end."""
    data = line.encode(errors="replace")
    if len(data) <= LINE_BYTES_MAX:
        return [data.decode()]
    return [data[:LINE_BYTES_MAX].decode(errors="ignore") + "…", "…" + data[-END_BYTES:].decode(errors="ignore")]


def _log_line(stream: str, text: str) -> bytes:
    return json_bytes({"stream": stream, "at": time.time_ns() // 1_000_000, "text": text})


def _batches(parts: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Groups parts up to `BATCH_BYTES_MAX`. A larger part stays alone."""
    batch: list[bytes] = []
    size = 0
    for part in parts:
        if batch and size + len(part) > BATCH_BYTES_MAX:
            yield batch
            batch, size = [], 0
        batch.append(part)
        size += len(part) + 1
    if batch:
        yield batch
