"""Connects one attempt of a function to a journal in memory."""

from __future__ import annotations

import asyncio
import hashlib
import json
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from .._errors import UsageError
from .._functions.host import Page
from .._functions.replay import TracingHost
from .._values import Encoder, json_bytes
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
        super().__init__(_MemoryContext(action, encoder, journal.values), encoder, Threads())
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


class _MemoryContext(Context):
    """Keeps stored values in memory, and shows the tracebacks of failed steps in the output of the test."""

    def __init__(self, action: str, encoder: Encoder, values: dict[str, bytes]) -> None:
        super().__init__({"action": action, "taskId": "task_test", "runId": "run_test"})
        self._encoder = encoder
        self._values = values

    async def store(self, value: Any) -> dict[str, Any]:
        return self.store_sync(value)

    def store_sync(self, value: Any) -> dict[str, Any]:
        sha256 = hashlib.sha256(encoded := json_bytes(value, self._encoder)).hexdigest()
        self._values[sha256] = encoded
        return {"id": f"art_{sha256}", "sha256": sha256, "bytes": len(encoded)}

    async def fetch(self, reference: Mapping[str, Any]) -> Any:
        return self.fetch_sync(reference)

    def fetch_sync(self, reference: Mapping[str, Any]) -> Any:
        if not (isinstance(reference, Mapping) and reference.get("sha256") in self._values):
            raise UsageError("`fetch` needs a reference that `store` has returned in this test")
        return json.loads(self._values[reference["sha256"]])

    def log(self, text: object, *, stream: Literal["stdout", "stderr"] = "stdout") -> None:
        print(text, file=getattr(sys, stream))
