"""Connects one attempt of a function to a journal in memory."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from .._functions.host import Page
from .._functions.replay import TracingHost
from .._values import Encoder
from .._worker.context import Context
from .._worker.threads import Threads
from .memory import MemoryJournal


@dataclass
class Account:
    """What all attempts have spent, and the limit of the run."""

    limit_usd: float | None = None
    spent_usd: float = 0


class MemoryHost(TracingHost):
    """`on_write` runs after each write, before the function gets the answer."""

    def __init__(
        self,
        action: str,
        encoder: Encoder,
        journal: MemoryJournal,
        account: Account,
        on_write: Callable[[], Awaitable[None]],
    ) -> None:
        super().__init__(
            _PrintingContext({"action": action, "taskId": "task_test", "runId": "run_test"}), encoder, Threads()
        )
        self._journal = journal
        self._account = account
        self._on_write = on_write
        self._charged_usd = 0.0

    async def read(self, after: int, wait: float) -> Page:
        if after >= self._journal.length:
            # Time stands still while the function works, so only its own writes add entries.
            await asyncio.sleep(wait)
        return self._journal.read(after)

    async def write(self, after: int, entries: Sequence[bytes], drop: Sequence[int]) -> Page:
        self._journal.write(after, entries, drop)
        await self._on_write()
        return self._journal.read(after)

    async def report_spending(self, usd: float) -> Mapping[str, Any]:
        account = self._account
        account.spent_usd = round(account.spent_usd + max(usd - self._charged_usd, 0), 6)
        self._charged_usd = max(usd, self._charged_usd)
        budget = {"name": self.context.action, "limitUsd": account.limit_usd, "spentUsd": account.spent_usd}
        return {"stepUsd": account.spent_usd, "budgets": [] if account.limit_usd is None else [budget]}

    async def back_off(self, seconds: float) -> None:
        await asyncio.sleep(0)


class _PrintingContext(Context):
    """Shows the tracebacks of failed steps in the output of the test."""

    def log(self, text: object, *, stream: Literal["stdout", "stderr"] = "stdout") -> None:
        print(text, file=getattr(sys, stream))
