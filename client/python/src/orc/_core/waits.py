"""Any number of waits for runs and tasks, on a bounded number of connections. See decision 053."""

from __future__ import annotations

import copy
import threading
import time
from asyncio import CancelledError
from collections.abc import Awaitable, Callable
from typing import Any

from .._errors import OrcError, UsageError
from .drivers import Driver, Signal
from .nodes import PAUSE_MIN

LONG_POLL_MAX = 20.0
LONG_POLLS_MAX = 4
READS_MAX = 6
IDS_MAX = 10_000
# Each message holds a connection until its reply, and a node accepts 512 from one address.
MESSAGES_MAX = 256
# How long a node holds the shared call of each lane. The short lane covers the ids that the long one lacks.
HOLD = {"long": 5.0, "short": 0.1}
# Limits how many ids a node must look up in a second.
PAUSE_PER_ID = 20e-6
# After a failed shared call, as on a node without the route, each wait reads for itself after this time.
FALLBACK_PAUSE = 0.5

LongPoll = Callable[[str, str, Any, float], Awaitable[Any]]
"""Takes the method, the path, the body, and the seconds for which the node may hold the request."""


class Waits:
    """The waits of one client in one process. Several threads may use it."""

    def __init__(self, driver: Driver, long_poll: LongPoll) -> None:
        self.messages = driver.semaphore(MESSAGES_MAX)
        self._driver = driver
        self._long_poll = long_poll
        self._long_polls = threading.Semaphore(LONG_POLLS_MAX)
        self._reads = driver.semaphore(READS_MAX)
        self._lock = threading.Lock()
        self._parked: dict[str, set[Signal]] = {}
        # The ids in the call of the long lane.
        self._held: set[str] = set()
        self._running_lanes: set[str] = set()
        # The error of the last call, if that call found no working node.
        self._outage: OrcError | None = None

    async def next(self, id: str, path: str, remaining: float) -> Any:
        """Reads the run or task at `path` when it may have ended, or after `remaining` seconds."""
        if self._long_polls.acquire(blocking=False):
            try:
                return await self._long_poll("GET", f"{path}/wait", None, min(remaining, LONG_POLL_MAX))
            finally:
                self._long_polls.release()
        known = self._outage
        await self._park(id, remaining)
        async with self._reads:
            # Each queued read would otherwise use up its timeout in turn.
            if (outage := self._outage) and outage is not known:
                raise copy.copy(outage)
            return await self._record(self._long_poll("GET", f"{path}/wait", None, 0))

    async def _park(self, id: str, remaining: float) -> None:
        signal = self._driver.signal()
        try:
            with self._lock:
                self._parked.setdefault(id, set()).add(signal)
                for lane in HOLD:
                    if lane not in self._running_lanes:
                        self._driver.spawn(self._run_lane(lane))
                        self._running_lanes.add(lane)
            await signal.wait(min(remaining, threading.TIMEOUT_MAX / 2))
        finally:
            with self._lock:
                others = self._parked.get(id, set())
                others.discard(signal)
                if not others:
                    self._parked.pop(id, None)

    async def _run_lane(self, lane: str) -> None:
        try:
            while ids := self._next_ids(lane):
                for start in range(0, len(ids), IDS_MAX):
                    await self._poll(ids[start : start + IDS_MAX], HOLD[lane])
        except (Exception, CancelledError):
            # The remaining waits start the lane again.
            self._running_lanes.discard(lane)
            self._wake(list(self._parked))
            raise

    def _next_ids(self, lane: str) -> list[str]:
        with self._lock:
            if lane == "long":
                ids = list(self._parked)[:IDS_MAX]
                self._held = set(ids)
            else:
                ids = [id for id in self._parked if id not in self._held]
            if not ids:
                self._running_lanes.discard(lane)
            return ids

    async def _poll(self, ids: list[str], hold: float) -> None:
        sent_at = time.monotonic()
        try:
            ready = (await self._record(self._long_poll("POST", "/wait", {"ids": ids}, hold)))["ready"]
        except OrcError as error:
            await self._driver.sleep(PAUSE_MIN if isinstance(error, UsageError) else FALLBACK_PAUSE)
            self._wake(ids)
            return
        self._wake(ready)
        # A node that shuts down answers at once.
        is_early = not ready and time.monotonic() < sent_at + hold
        await self._driver.sleep(len(ids) * PAUSE_PER_ID + (PAUSE_MIN if is_early else 0))

    def _wake(self, ids: list[str]) -> None:
        with self._lock:
            signals = [signal for id in ids for signal in self._parked.pop(id, ())]
        for signal in signals:
            signal.set()

    async def _record(self, call: Awaitable[Any]) -> Any:
        try:
            answer = await call
        except OrcError as error:
            self._outage = error if error.retryable else None
            raise
        self._outage = None
        return answer
