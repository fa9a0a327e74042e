"""Connects a durable function to the journal of its task in the cluster."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from .._core.nodes import path
from .._errors import OrcError
from .._functions.entries import Entry
from .._functions.host import Host, Page
from .._values import Encoder
from .channel import Channel
from .context import Context
from .failures import TaskError
from .threads import Threads

LINGER_ENTRIES_MIN = 100
LINGER_PER_ENTRY = 0.001
LINGER_MAX = 5.0
FINAL_CODES = ("JOURNAL_FULL", "JOURNAL_LOST")


class ClusterHost(Host):
    """The host of one attempt in a worker."""

    def __init__(
        self, context: Context, encoder: Encoder, threads: Threads, channel: Channel, draining: asyncio.Event
    ) -> None:
        super().__init__(context, encoder, threads)
        self.leaving = draining
        self._channel = channel
        self._path = path("/api/v1/tasks/{}", context.task_id)

    async def read(self, after: int, wait: float) -> Page:
        body = b'{"token":%d,"after":%d,"wait":%d}' % (self.context.token, after, wait * 1000)
        return await self._post("/journal", body, wait)

    async def write(self, after: int, entries: Sequence[bytes], drop: Sequence[int]) -> Page:
        self.context._restart_clock()
        dropped = b',"drop":%b' % json.dumps(drop).encode() if drop else b""
        body = b'{"token":%d,"after":%d,"entries":[%b]%b}' % (self.context.token, after, b",".join(entries), dropped)
        return await self._post("/journal", body)

    async def report_spending(self, usd: float) -> Mapping[str, Any]:
        return await self._post("/spending", json.dumps({"token": self.context.token, "costUsd": usd}).encode())

    def linger(self, waits: Sequence[Entry], entry_count: int) -> float:
        """A replay costs time in proportion to the entries, so a long function first waits for a while."""
        if entry_count < LINGER_ENTRIES_MIN:
            return 0
        time_left = self.context.time_left
        seconds = min(entry_count * LINGER_PER_ENTRY, LINGER_MAX, LINGER_MAX if time_left is None else time_left / 2)
        return seconds if any(_may_end(wait, seconds) for wait in waits) else 0

    async def _post(self, route: str, body: bytes, wait: float = 0) -> Page:
        try:
            answer: Page = await self._channel.post(self._path + route, body, wait)
        except OrcError as error:
            detail = "; ".join(filter(None, (error.detail, error.hint)))
            raise TaskError(error.code, detail, retryable=error.code not in FINAL_CODES) from None
        return answer


def _may_end(wait: Entry, seconds: float) -> bool:
    """A wrong clock on this machine only makes the function park earlier or later."""
    if wait["kind"] != "sleep" or "until" not in wait:
        return True
    return datetime.fromisoformat(wait["until"].replace("Z", "+00:00")).timestamp() <= time.time() + seconds
