"""The seam between the engine and its surroundings: a worker, the test kit, or the check before a deployment."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any

from .._values import Encoder
from .._worker.context import Context
from .._worker.threads import Threads
from .entries import Entry

Page = Mapping[str, Any]
"""An answer of `POST /tasks/{id}/journal`."""


class Host(ABC):
    """The surroundings of one attempt. A method that raises `TaskError` ends the attempt with it."""

    is_dry = False
    """Whether the function only replays, and each call without a result waits forever."""
    leaving: asyncio.Event | None = None
    """Once this is set, no function lingers, and steps with effects are left to another worker."""

    def __init__(self, context: Context, encoder: Encoder, threads: Threads) -> None:
        context._has_flow = True
        self.context = context
        self.encoder = encoder
        self.threads = threads
        self.reported_usd = 0.0

    @abstractmethod
    async def read(self, after: int, wait: float) -> Page:
        """Returns the entries after a number. It may wait that many seconds for the first."""

    @abstractmethod
    async def write(self, after: int, entries: Sequence[bytes], drop: Sequence[int]) -> Page:
        """Writes entries exactly once, and returns those after a number."""

    @abstractmethod
    async def report_spending(self, usd: float) -> Mapping[str, Any]:
        """Reports all that the attempt has spent, and returns the answer of `POST /tasks/{id}/spending`."""

    async def back_off(self, seconds: float) -> None:
        """Waits between two attempts of a step."""
        await asyncio.sleep(seconds)

    def linger(self, waits: Sequence[Entry], entry_count: int) -> float:
        """Returns the seconds for which a function whose branches all wait stays in memory."""
        return 0

    async def pace_overlapping_call(self) -> None:  # noqa: B027
        """Returns when a call with an explicit key may go on."""

    def on_begin(self) -> None:  # noqa: B027
        """Notes that the function begins at its first line, also after a restart or scouting."""

    def on_call(self, branch: str, key: str, *, is_counted: bool) -> None:  # noqa: B027
        """Notes that a branch has reached a call."""
