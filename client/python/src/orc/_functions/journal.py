"""The worker's copy of a journal, with the indexes that keep the cost of a call independent of its length."""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property

from .entries import Entry

LOST_RESULTS = ("INVALID_OUTPUT", "RESULT_TOO_LARGE")


class Journal:
    """The entries since the last restart.

    Attributes:
        read: The number of the last entry.
        inherited: The number of the last entry when the attempt began.
        entry_count: How many entries a replay has to read.
        restart: The entry with which the journal begins, if the function has restarted.
        stopping: Why the function should clean up and end.
        is_paused: Whether the run was paused when the cluster last answered.
        begun: The number of the `started` or `waiting` entry of each step with effects, call and wait for a signal.
    """

    def __init__(self) -> None:
        self.read = 0
        self.inherited = 0
        self.stopping: str | None = None
        self.is_paused = False
        self._begin(None)

    def _begin(self, restart: Entry | None) -> None:
        self.restart = restart
        self.entry_count = 0
        self.latest: dict[str, Entry] = {}
        self.begun: dict[str, int] = {}
        self._earlier: list[Entry] = []
        # For each fork, the branches in which an earlier run was cancelled, and those in which it took a signal.
        self._cancelled: defaultdict[str, set[str]] = defaultdict(set)
        self._signalled: defaultdict[str, set[str]] = defaultdict(set)
        # For each fork, the branches with a failure or a cancel of an earlier run.
        self._failed: defaultdict[str, set[str]] = defaultdict(set)
        # The numbers of the earlier races that a cancel has decided.
        self._cancelled_races: set[int] = set()
        # For each fork, the `waiting` entries below it that no race has dropped: their numbers and branches.
        self._waits: defaultdict[str, dict[int, str]] = defaultdict(dict)
        self._wait_keys: dict[int, str] = {}

    def add(self, entry: Entry) -> None:
        """Takes the next entry."""
        key, kind, state = entry["key"], entry["kind"], entry["state"]
        self.read = entry["number"]
        if kind == "restart" and state == "completed":
            self._begin(entry)
            return
        self.entry_count += 1
        self.latest[key] = entry
        if entry.get("earlier"):
            self._add_earlier(entry)
        if state == "started" or (state == "waiting" and kind in ("call", "signal")):
            self.begun[key] = self.read
        if state == "waiting" and "/" in key:
            self._wait_keys[self.read] = key
            for fork, position in forks_above(key):
                self._waits[fork][self.read] = position
        elif kind == "race" and state == "completed":
            for number in self._below_losers(key, entry.get("value", 0)):
                for fork, _ in forks_above(self._wait_keys.pop(number)):
                    del self._waits[fork][number]

    def _add_earlier(self, entry: Entry) -> None:
        self._earlier.append(entry)
        key, kind, state = entry["key"], entry["kind"], entry["state"]
        for fork, position in forks_above(key) if state in ("failed", "cancelled") else ():
            self._failed[fork].add(position)
        if kind == "race":
            winner = str(entry.get("value", 0))
            # A signal that a loser has returned to the run would arrive twice.
            if winner in self._cancelled[key] and self._signalled[key] <= {winner}:
                self._cancelled_races.add(entry["number"])
        elif state == "cancelled" or (kind, state) == ("signal", "completed"):
            for fork, position in forks_above(key):
                (self._cancelled if state == "cancelled" else self._signalled)[fork].add(position)

    def find(self, key: str) -> Entry | None:
        """Returns the entry that counts for a call. A retry of the run forgets open waits and unhandled failures."""
        entry = self.latest.get(key)
        if entry is None or not entry.get("earlier") or self.has_lost_result(key):
            return entry
        is_failure = entry["state"] in ("failed", "cancelled") or entry["number"] in self._cancelled_races
        return None if entry["state"] == "waiting" or (is_failure and not self._has_dependent(entry)) else entry

    def has_lost_result(self, key: str) -> bool:
        """Whether a step has had its effects, and has failed only because its result could not be recorded."""
        entry = self.latest[key]
        return entry["kind"] == "step" and key in self.begun and (entry.get("error") or {}).get("code") in LOST_RESULTS

    def races_lost_by(self, key: str) -> Iterator[tuple[str, str]]:
        """Yields the key and the winner of each recorded race that has a call below a loser."""
        for fork, own in forks_above(key):
            race = self.find(fork)
            if race and race["kind"] == "race" and (winner := str(race.get("value", 0))) != own:
                yield fork, winner

    def may_continue(self, race: str, winner: str) -> bool:
        """Whether a retry may take the winner of a recorded race further than it got before."""
        return bool(self.latest[race].get("earlier")) and winner in self._failed.get(race, ())

    def waits_of_losers(self, race: str, winner: int) -> list[int]:
        """Returns the `drop` of a race: the waits that are open, or have taken a signal."""
        newest = {self._wait_keys[number]: number for number in self._below_losers(race, winner)}
        return [number for key, number in newest.items() if _is_open_or_signalled(self.latest[key])]

    def _below_losers(self, race: str, winner: int) -> list[int]:
        return [number for number, position in self._waits.get(race, {}).items() if position != str(winner)]

    def _has_dependent(self, failed: Entry) -> bool:
        """A dependent entry belongs to another call of the failure's branch, or of a branch above it."""
        return any(
            begun_after >= failed["number"] and other != call
            for branch, call in calls_above(failed["key"])
            for begun_after, other in self._last_begun.get(branch, ())
        )

    @cached_property
    def _last_begun(self) -> dict[str, list[tuple[int, str]]]:
        """For each branch, the two calls below which an earlier run has begun its latest work."""
        begun: defaultdict[str, dict[str, int]] = defaultdict(dict)
        for entry in self._earlier:
            for branch, call in calls_above(entry["key"]) if entry["kind"] != "race" else ():
                begun[branch][call] = max(begun[branch].get(call, 0), entry.get("begunAfter", 0))
        return {branch: heapq.nlargest(2, zip(calls.values(), calls)) for branch, calls in begun.items()}


def _is_open_or_signalled(last: Entry) -> bool:
    is_open = last["state"] == "waiting" and not last.get("earlier")
    return is_open or (last["kind"], last["state"]) == ("signal", "completed")


def forks_above(key: str) -> Iterator[tuple[str, str]]:
    """Yields the key of each fork above a call, with the position of the call's branch."""
    segments = key.split("/")
    return (("/".join(segments[:end]), segments[end]) for end in range(1, len(segments), 2))


def calls_above(key: str) -> Iterator[tuple[str, str]]:
    """Yields the path of each branch above a call, with the segment of the call or fork in it."""
    segments = key.split("/")
    return (("/".join([*segments[:end], ""]), segments[end]) for end in range(0, len(segments), 2))
