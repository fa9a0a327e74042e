"""Limits and reports the harm of an `async def` that blocks the event loop."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from .._core.nodes import logger

TURN_MAX = 0.05
# A result needs several turns of the loop to reach the socket.
SENDING_TURNS = 8
WATCH_INTERVAL = 0.25


class Turns:
    """Lets results and heartbeats leave between handlers that block. Quick handlers share a turn."""

    def __init__(self) -> None:
        self._began: float | None = None
        self._ended = asyncio.Event()

    async def take(self) -> None:
        """Returns in a turn of the loop that other handlers have not used up."""
        while self._is_used_up():
            await self._ended.wait()
        if self._began is None:
            self._began = time.monotonic()
            self._ended.clear()
            asyncio.get_running_loop().call_soon(self._end, SENDING_TURNS)

    def _is_used_up(self) -> bool:
        return self._began is not None and time.monotonic() - self._began > TURN_MAX

    def _end(self, turns_left: int) -> None:
        if turns_left and self._is_used_up():
            asyncio.get_running_loop().call_soon(self._end, turns_left - 1)
        else:
            self._began = None
            self._ended.set()


async def warn_of_blocks(silence_max: Callable[[], float]) -> None:
    """Warns whenever the loop was blocked for longer than the cluster waits for a heartbeat."""
    while True:
        began = time.monotonic()
        await asyncio.sleep(WATCH_INTERVAL)
        if (blocked := time.monotonic() - began) > max(silence_max(), 2 * WATCH_INTERVAL):
            logger.warning(
                "the event loop was blocked or suspended for %.1f s, so heartbeats were late and tasks may run again: "
                "make a handler or step that blocks a plain `def`. If it is one already, it holds the interpreter's "
                "lock (GIL) in a long native call: move that call to a process, as with `ProcessPoolExecutor`",
                blocked,
            )
