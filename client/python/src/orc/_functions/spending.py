"""Charges the budgets of a run exactly once.

The cluster counts spending by attempt, apart from the journal. A charge whose record was lost would therefore be made
again. So one step, `spend`, records the total that the task must reach, and a second one, `budget`, reports what is
missing from that total. Repeating the second changes nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from .._values import json_bytes
from .branch import Branch, Fields
from .entries import failure

if TYPE_CHECKING:
    from .execution import Execution

# The cluster counts in millionths of a dollar.
DIGITS = 6


async def spend(branch: Branch, usd: float, explicit_key: str | None) -> None:
    """Makes the two calls of one charge. The money is gone, so a cancellation waits for the next call."""
    meter = branch.execution.meter

    async def promise(head: Fields) -> None:
        await branch.write({**head, "state": "completed", "value": json_bytes({"stepUsd": await meter.add(usd)})})

    async def record(key: str) -> Any:
        entry = await branch.replay(key, "step", await branch.digest(key, [usd]), promise, ignores_stop=True)
        return entry["value"]["stepUsd"]

    async def report(head: Fields) -> None:
        budgets = await meter.reach(total)
        if used_up := next((each for each in budgets if each["spentUsd"] >= each["limitUsd"]), None):
            detail = f"the budget of {used_up['name']} ({used_up['limitUsd']} USD) is used up"
            await branch.write({**head, **failure("BUDGET_EXCEEDED", f"{detail}: raise it, and retry the run")})
        else:
            await branch.write({**head, "state": "completed"})

    total = await branch.call("spend", explicit_key, record)
    await branch.call("budget", explicit_key, lambda key: branch.replay(key, "step", "", report, ignores_stop=True))


class Meter:
    """The spending of one attempt."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._lock = asyncio.Lock()
        # What the task has spent in other attempts, and what it will have spent after all recorded charges.
        self._earlier_usd: float | None = None
        self._promised_usd = 0.0

    async def add(self, usd: float) -> float:
        """Returns the total of the task after one more charge."""
        await self._open()
        self._promised_usd = round(self._promised_usd + usd, DIGITS)
        return self._promised_usd

    async def reach(self, total: float) -> Any:
        """Raises the spending of the task to a total, and returns its budgets."""
        return (await self._report(round(max(total - await self._open(), 0), DIGITS)))["budgets"]

    async def _open(self) -> float:
        async with self._lock:
            if self._earlier_usd is None:
                host = self._execution.host
                step_usd = (await self._report(0))["stepUsd"]
                self._earlier_usd = step_usd - host.reported_usd
                self._promised_usd = max([step_usd, *map(_total, self._execution.journal.latest.values())])
            return self._earlier_usd

    async def _report(self, usd: float) -> Mapping[str, Any]:
        host = self._execution.host
        host.reported_usd = max(host.reported_usd, usd)
        try:
            return await host.report_spending(host.reported_usd)
        except Exception as error:
            self._execution.fail(error)
        raise asyncio.CancelledError


def _total(entry: Mapping[str, Any]) -> float:
    is_charge = entry["kind"] == "step" and entry["key"].rpartition("/")[2].startswith(("spend#", "spend["))
    value = entry.get("value")
    return float(value.get("stepUsd", 0)) if is_charge and isinstance(value, dict) else 0
