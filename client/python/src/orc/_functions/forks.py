"""The calls that run branches: `all`, `map` and `race`."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from itertools import compress
from typing import Any

from .branch import Branch, Race

Code = Callable[[Branch], Awaitable[Any]]


async def join(parent: Branch, key: str, codes: Sequence[Code], limit: int | None) -> list[Any]:
    """Runs all branches to their end, and at most `limit` at a time."""
    await parent.find(key, "fork")
    execution, fork = parent.execution, _Fork(parent, key, codes)
    # A replay has to reach the branches behind those that wait.
    first_count = len(codes) if limit is None or execution.host.is_dry else min(limit, len(codes))
    unstarted, running_count = deque(range(first_count, len(codes))), len(codes)

    def ended(_: Branch) -> None:
        nonlocal running_count
        running_count -= 1
        if unstarted:
            fork.start(unstarted.popleft(), ended)
        elif not running_count:
            fork.resume()

    def lift_limit() -> bool:
        has_claims = (execution.unreached.has_claims(fork.branches[position].path) for position in unstarted)
        count = max(compress(range(1, len(codes)), has_claims), default=0) if not parent.is_stopped else 0
        for _ in range(count):
            fork.start(unstarted.popleft(), ended)
        return count > 0

    if codes:
        for position in range(first_count):
            fork.start(position, ended)
        if execution.is_scouting:
            lift_limit()
        execution.limits[key] = lift_limit
        try:
            await fork.wait()
        finally:
            del execution.limits[key]
    return fork.results(fork.branches)


async def race(parent: Branch, key: str, codes: Sequence[Code]) -> tuple[int, Any]:
    """Returns the position and the result of the first branch that ends."""
    if not codes:
        await parent.refuse(f"the race {key} has no branch")
    execution, fork = parent.execution, _Fork(parent, key, codes)
    if entry := await parent.find(key, "race"):
        winner = parent.take(entry).get("value")
        if not (isinstance(winner, int) and 0 <= winner < len(codes)):
            await parent.diverge(key, f"was won by the branch {winner}, which it no longer has")
        fork.start(winner, lambda _: fork.resume())
        await fork.wait()
    else:
        head = {"key": key, "kind": "race", "state": "completed", "begunAfter": execution.journal.read}
        winner = await _find_winner(fork)
        for loser in fork.branches[:winner] + fork.branches[winner + 1 :]:
            execution.unreached.forget(loser.path)
        # If this race lies in a loser of another one, it ends here.
        await parent.wait_for_permission(key, is_guarded=True)
        await parent.write(head | {"value": b"%d" % winner}, winner)
        parent.take(execution.journal.latest[key])
    return winner, fork.results([fork.branches[winner]])[0]


async def _find_winner(fork: _Fork) -> int:
    contest = Race()

    def ended(_: Branch) -> None:
        contest.is_closing = True
        fork.resume()

    for position, branch in enumerate(fork.branches):
        branch.races += (contest,)
        fork.start(position, ended)
    await fork.wait()
    try:
        await fork.parent.execution.settle()
    finally:
        fork.stop()
    await fork.parent.raise_if_stopped()
    return min((branch.last_number, position) for position, branch in enumerate(fork.branches) if branch.has_ended)[1]


class _Fork:
    def __init__(self, parent: Branch, key: str, codes: Sequence[Code]) -> None:
        self.parent = parent
        self.branches = [Branch(parent.execution, parent, f"{key}/{position}/") for position in range(len(codes))]
        self._key = key
        self._codes = codes
        self._gate = parent.execution.gate(key)

    def start(self, position: int, on_end: Callable[[Branch], None]) -> None:
        branch = self.branches[position]
        branch.start(lambda: self._codes[position](branch), on_end)

    async def wait(self) -> None:
        try:
            await self.parent.block(self._key, self._gate)
        except BaseException:
            self.stop()
            raise

    def resume(self) -> None:
        if not self._gate.done():
            self._gate.set_result(None)
            self.parent.unblock(self._key)

    def stop(self) -> None:
        for branch in self.branches:
            branch.stop()

    def results(self, branches: Sequence[Branch]) -> list[Any]:
        """Passes to the parent what these branches have read, and raises the first error."""
        for branch in branches:
            self.parent.last_number = max(self.parent.last_number, branch.last_number)
            self.parent.has_thrown |= branch.has_thrown
        for branch in branches:
            if branch.error is not None:
                raise branch.error
        return [branch.value for branch in branches]
