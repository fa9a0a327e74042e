"""Tells the cluster that a handler waits for a task or a run while it holds its slot.

The cluster reports handlers that block each other in this way.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any

from .._errors import OrcError

# A shorter wait is not reported.
FIRST_REPORT = 1.0
# The pause after a failed report, as on a node without the route.
FAILURE_PAUSE = 10.0


class WaitReporter:
    """Reports the waits of one attempt from its worker's event loop. Any thread may wait."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, post: Callable[[str, bytes], Awaitable[Any]], task_id: str, token: int
    ) -> None:
        self._loop = loop
        self._post = post
        self._task_id = task_id
        self._token = token
        # The awaited ids, oldest first.
        self._waits: dict[object, str] = {}
        self._reporting: asyncio.Task[None] | None = None

    def change(self, wait: object, id: str | None) -> None:
        """Begins a wait for `id`, or ends it with `None`."""
        # A thread may outlive the worker and its loop.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._change, wait, id)

    def _change(self, wait: object, id: str | None) -> None:
        if id is None:
            del self._waits[wait]
        else:
            self._waits[wait] = id
        if self._waits and not self._reporting:
            self._reporting = self._loop.create_task(self._report())
        elif self._reporting and not self._waits:
            self._reporting.cancel()
            self._reporting = None

    async def _report(self) -> None:
        pause = FIRST_REPORT
        while True:
            await asyncio.sleep(pause)
            body = json.dumps({"token": self._token, "id": next(iter(self._waits.values()))}).encode()
            try:
                pause = (await self._post(f"/api/v1/tasks/{self._task_id}/awaits", body))["againAfter"] / 1000
            except OrcError:
                pause = FAILURE_PAUSE


current_reporter: ContextVar[WaitReporter | None] = ContextVar("orc_wait_reporter", default=None)


@contextlib.contextmanager
def reported_wait(id: str) -> Iterator[None]:
    """Surrounds a wait for the end of a task or run. Outside a handler, it does nothing."""
    reporter, wait = current_reporter.get(), object()
    if reporter:
        reporter.change(wait, id)
    try:
        yield
    finally:
        if reporter:
            reporter.change(wait, None)
