"""Replays a function against a fixed journal, without executing a step or writing an entry."""

from __future__ import annotations

import asyncio
import json
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from .._values import Encoder, json_bytes
from .._worker.context import Context
from .._worker.failures import SuspendedError
from .._worker.handlers import Task
from .._worker.threads import Threads
from .branch import DivergedError
from .entries import Entry
from .execution import Ending, execute
from .host import Host, Page
from .journal import forks_above

# The longest replay, in seconds. Only code that awaits something unrecorded needs it.
REPLAY_TIMEOUT = 60.0
# The turns of the event loop in which the code can react to one result, before it gets the next.
RELEASE_TURNS = 20


class TracingHost(Host):
    """Notes which calls the function makes.

    Attributes:
        reached: The keys of all calls.
        sequences: For each branch, the keys of its counted calls in their order.
    """

    def __init__(self, context: Context, encoder: Encoder, threads: Threads) -> None:
        super().__init__(context, encoder, threads)
        self.on_begin()

    def on_begin(self) -> None:
        self.reached: set[str] = set()
        self.sequences: defaultdict[str, list[str]] = defaultdict(list)

    def on_call(self, branch: str, key: str, *, is_counted: bool) -> None:
        self.reached.add(key)
        if is_counted:
            self.sequences[branch].append(key)

    async def run(self, function: Task[..., Any], payload: Any, journal_length: int) -> Ending | None:
        """Executes the function once. Returns `None` if it waits."""
        try:
            return Ending(await execute(function.apply, json.loads(json_bytes(payload)), self, journal_length))
        except Exception as error:
            is_parked = isinstance(error, SuspendedError) and not isinstance(error, DivergedError)
            return None if is_parked else Ending(error=error)


class Replay(TracingHost):
    """One replay. While it has not reached the `expected` keys, it gives unrecorded work `patience` seconds."""

    is_dry = True

    def __init__(
        self, context: Context, encoder: Encoder, entries: Sequence[Entry], expected: Sequence[str], patience: float
    ) -> None:
        super().__init__(context, encoder, Threads())
        # The function may change the values that it gets.
        self._entries: list[Entry] = json.loads(json.dumps(entries))
        self._length: int = entries[-1]["number"] if entries else 0
        self._expected = expected
        self._patience = patience

    @property
    def unreached(self) -> str | None:
        """The first expected key that the function has not reached."""
        return next((key for key in self._expected if key not in self.reached), None)

    async def replay(self, function: Task[..., Any], payload: Any) -> Ending | None:
        """Returns `None` if the function comes to a call without a result."""
        try:
            return await asyncio.wait_for(self.run(function, payload, self._length), REPLAY_TIMEOUT)
        except asyncio.TimeoutError:
            return Ending(error=TimeoutError(f"the code between two calls took more than {REPLAY_TIMEOUT:.0f} s"))

    def linger(self, waits: Sequence[Entry], entry_count: int) -> float:
        return self._patience if self.unreached else 0

    async def read(self, after: int, wait: float) -> Page:
        if after >= self._length:
            await asyncio.sleep(wait)
        return {"entries": self._entries if after < self._length else [], "length": self._length}

    async def write(self, after: int, entries: Sequence[bytes], drop: Sequence[int]) -> Page:
        raise AssertionError("a replay writes nothing")

    async def report_spending(self, usd: float) -> Mapping[str, Any]:
        raise AssertionError("a replay spends nothing")


class ReversedReplay(Replay):
    """Lets the last of overlapping calls end first. Any other replay ends them in the order in which they begin."""

    def on_begin(self) -> None:
        super().on_begin()
        self._held: list[asyncio.Future[None]] = []
        self._releaser: asyncio.Task[None] | None = None

    async def pace_overlapping_call(self) -> None:
        self._held.append(gate := asyncio.get_running_loop().create_future())
        self._releaser = self._releaser or asyncio.create_task(self._release())
        await gate

    async def _release(self) -> None:
        while self._held:
            for _ in range(RELEASE_TURNS):
                await asyncio.sleep(0)
            if not (gate := self._held.pop()).done():
                gate.set_result(None)
        self._releaser = None


def reachable_keys(entries: Sequence[Entry], after: int = 0) -> list[str]:
    """Returns the keys that unchanged code reaches: all that begin after a number, except restarts and losers."""
    inherited = {each["key"] for each in entries if each["number"] <= after}
    winners = {each["key"]: str(each.get("value")) for each in entries if each["kind"] == "race"}
    counted = (each["key"] for each in entries if each["key"] not in inherited and each["kind"] != "restart")
    return [key for key in counted if all(winners.get(fork, own) == own for fork, own in forks_above(key))]
