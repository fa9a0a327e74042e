"""Finds a signal that changed code would lose, because its wait has moved to another key.

Unchanged code has reached all recorded calls of a branch when that branch begins a new wait or ends. So a recorded wait
that is still unreached then proves a change, whatever the timing of other branches. Calls with explicit keys are the
exception: they may overlap, and the failure of one may keep another from beginning.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from .branch import DivergedError
from .journal import Journal, forks_above


class Signals:
    """The waits for signals that an execution has not reached. It is created before the first call."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        # For each signal, the keys of its unreached waits in the journal's order, and the key of its last new wait.
        self._unreached: dict[str, dict[str, None]] = {}
        self._new_waits: dict[str, str] = {}
        # The paths of the branches that may still reach their waits, and whether each belongs to a race.
        self._branches: dict[str, bool] = {}
        has_keyed_failure = any(entry.get("error") and _is_keyed(key) for key, entry in journal.latest.items())
        for key, entry in journal.latest.items():
            if entry["kind"] == "signal" and self._holds_signal(key) and not (has_keyed_failure and _is_keyed(key)):
                self._unreached.setdefault(_name_of(key), {})[key] = None

    def reach(self, key: str) -> None:
        """Notes a call."""
        self._unreached.get(_name_of(key), {}).pop(key, None)

    def expect_branches(self, paths: Iterable[str], *, is_racing: bool) -> None:
        """Must be called before the first branch of a fork begins."""
        self._branches.update(dict.fromkeys(paths, is_racing))

    def begin_wait(self, path: str, key: str, kind: str) -> DivergedError | None:
        """Must be called before a new wait of any kind is written."""
        name = _name_of(key)
        for old in self._at_risk(name, "") if kind == "signal" else ():
            if not self._may_be_reached(old, key):
                return _moved(old, key)
            self._new_waits[name] = key
        # The race may end before this wait does.
        return self.end_branch(path) if self._branches.get(path) and not key.endswith("]") else None

    def end_branch(self, path: str) -> DivergedError | None:
        """Must be called when a branch has returned or raised."""
        self._branches.pop(path, None)
        pairs = ((old, key) for name, key in self._new_waits.items() for old in self._at_risk(name, path))
        return next((_moved(old, key) for old, key in pairs if not _is_keyed(old)), None)

    def _at_risk(self, name: str, path: str) -> Iterator[str]:
        """A function that cleans up may leave signals behind."""
        keys = self._unreached.get(name, ()) if self._journal.stopping is None else ()
        return (key for key in keys if key.startswith(path) and self._holds_signal(key))

    def _holds_signal(self, key: str) -> bool:
        """Whether a wait has taken a signal or still can, and no race has dropped it."""
        entry = self._journal.find(key)
        races = ((self._journal.latest.get(fork, {}), position) for fork, position in forks_above(key))
        is_lost = any(race.get("kind") == "race" and str(race.get("value", 0)) != own for race, own in races)
        return entry is not None and entry["state"] in ("waiting", "completed") and not is_lost

    def _may_be_reached(self, old: str, key: str) -> bool:
        ones, others = old.split("/"), key.split("/")
        index = next((at for at, (one, other) in enumerate(zip(ones, others)) if one != other), 0)
        if index % 2:
            return "/".join(ones[: index + 1]) + "/" in self._branches
        return _is_keyed(ones[index]) and _is_keyed(others[index])


def _name_of(key: str) -> str:
    return key.rpartition("/")[2].partition("#")[0].partition("[")[0]


def _is_keyed(path: str) -> bool:
    return "]" in path


def _moved(old: str, key: str) -> DivergedError:
    reason = f"is no longer reached, so the new wait {key} would miss its signal"
    return DivergedError(old, reason, "deploy code that keeps the old wait")
