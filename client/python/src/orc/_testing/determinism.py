"""Finds code that is not deterministic, by starting the function again after each entry.

The execution that has written the entry goes on meanwhile. Interrupting it would repeat the steps in flight, and a
test could no longer count its effects.
"""

from __future__ import annotations

import json
from typing import Any

from .._functions.branch import DivergedError, MismatchError
from .._functions.execution import Ending
from .._functions.replay import Replay, ReversedReplay, TracingHost, reachable_keys
from .._values import Encoder, json_bytes
from .._worker.context import Context
from .._worker.failures import find_task_error
from .._worker.handlers import Task
from .memory import MemoryJournal

PATIENCE = 1.0
ADVICE = "Read clocks, random numbers and other systems in steps, and let branches share no variables"


class NondeterminismError(AssertionError):
    """Two executions of a function have differed, although they got the same results."""

    def __init__(self, detail: str) -> None:
        super().__init__(f"the function is not deterministic: {detail}. {ADVICE}")


class Auditor:
    """Compares all executions of one version of a function. If it `is_quick`, the journal doubles between replays."""

    def __init__(
        self, function: Task[..., Any], payload: Any, journal: MemoryJournal, encoder: Encoder, *, is_quick: bool
    ) -> None:
        self._is_quick = is_quick
        self._function = function
        self._payload = payload
        self._journal = journal
        self._encoder = encoder
        # The entries up to this number come from other code, which this version may leave out.
        self._inherited = self._checked = journal.length
        self._sequences: dict[str, list[str]] = {}
        self._discarded = self._count_discarded()

    async def check_new_entries(self) -> None:
        """Replays the journal up to each entry that is new."""
        discarded, entry_count = self._count_discarded(), len(self._journal.entries)
        while (checked_count := max(self._checked - discarded, 0)) < entry_count:
            if self._is_quick and entry_count < 2 * checked_count:
                return
            count = entry_count if self._is_quick else checked_count + 1
            await self._replay(count)
            self._checked = discarded + count

    async def check_ending(self, ending: Ending) -> None:
        """A replay of the whole journal has to end in the same way."""
        again = await self._replay(len(self._journal.entries))
        if (first := self._describe(ending)) != (second := self._describe(again)):
            last = self._journal.entries[-1]["key"] if self._journal.entries else "its start"
            raise NondeterminismError(f"after {last}, one execution {first}, and another one {second}")
        keyed = [each for each in self._journal.entries if "]" in each["key"]]
        # A failure may keep overlapping calls from beginning, so their order could matter in correct code.
        if keyed and not any(each.get("error") for each in keyed):
            replay = ReversedReplay(
                Context({"action": self._function.name}), self._encoder, self._journal.entries, [], 0
            )
            if first != (second := self._describe(await replay.replay(self._function, self._payload))):
                detail = f"one execution {first}, and one whose overlapping calls ended in another order {second}"
                raise NondeterminismError(f"{detail}. To take the first result, use `flow.race`")

    def _describe(self, ending: Ending | None) -> str:
        if ending is None:
            return "made a further call"
        if ending.error is not None:
            return f"raised {getattr(find_task_error(ending.error), 'code', type(ending.error).__name__)}"
        return f"returned {json.dumps(json.loads(json_bytes(ending.value, self._encoder)), sort_keys=True)}"

    async def _replay(self, count: int) -> Ending | None:
        entries = self._journal.entries[:count]
        expected = reachable_keys(entries, self._inherited)
        replay = Replay(Context({"action": self._function.name}), self._encoder, entries, expected, PATIENCE)
        ending = await replay.replay(self._function, self._payload)
        if ending and isinstance(ending.error, DivergedError):
            self.check_divergence(ending.error)
            # The real execution pauses at the same entry.
            return ending
        self.compare_order(replay)
        if replay.unreached:
            raise NondeterminismError(f"one execution made the call {replay.unreached}, and another one did not")
        return ending

    def check_divergence(self, error: DivergedError) -> None:
        """Raises unless the entry comes from an earlier version of the code, or the error needs no second execution."""
        if isinstance(error, MismatchError):
            return
        if any(each["key"] == error.key and each["number"] <= self._inherited for each in self._journal.entries):
            return
        raise NondeterminismError(f"{error.key} {error.reason}")

    def compare_order(self, host: TracingHost) -> None:
        """Each branch has to make its calls in the order of all earlier executions."""
        if self._discarded != (discarded := self._count_discarded()):
            # The function has restarted, and the host still has the calls before that.
            self._discarded, self._sequences = discarded, {}
            return
        for branch, sequence in host.sequences.items():
            known = self._sequences.get(branch, [])
            for earlier, later in zip(known, sequence):
                if earlier != later:
                    raise NondeterminismError(f"one execution called {earlier} where another one called {later}")
            self._sequences[branch] = list(sequence) if len(sequence) > len(known) else known

    def _count_discarded(self) -> int:
        return self._journal.length - len(self._journal.entries)
