"""The cluster's side of one function, in memory and in virtual time: its journal, its waits and its run's signals.

It follows `docs/reference/journal.md`, and has the cluster's limits and error codes.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any

from .._errors import OrcError
from .._functions.entries import VALUE_BYTES_MAX, WRITE_BYTES_MAX, WRITE_ENTRIES_MAX, Entry, failure
from .._functions.host import Page
from .._values import json_bytes
from .._worker.failures import TaskError

EPOCH = datetime(2030, 1, 1, tzinfo=timezone.utc)
DAY_MS = 86_400_000
ENTRIES_MAX = 100_000
BYTES_MAX = 64 << 20
PAGE_ENTRIES_MAX = 1000
WAITS_MAX = 2000
CALLS_MAX = 100_000
QUESTIONS_MAX = 500
OPEN_QUESTIONS_MAX = 32
QUESTION_TIMEOUT_MAX = 30 * DAY_MS
SIGNALS_MAX = 100


@dataclass(frozen=True)
class Wait:
    """An open wait: the entry that the worker has sent, its number, and when it ends at the latest."""

    sent: Entry
    number: int
    until: int | None

    @property
    def kind(self) -> str:
        kind: str = self.sent["kind"]
        return kind


@dataclass(frozen=True, order=True)
class Mail:
    """A signal, with its place among all signals of the run."""

    place: int
    name: str
    data: Any


class MemoryJournal:
    """Times are milliseconds since the first run began.

    Attributes:
        entries: The entries since the last restart.
        waits: The open waits by their numbers, oldest first.
        mailbox: The signals that no wait has taken, oldest first.
        values: The JSON that `Context.store` has stored, by its hash.
    """

    def __init__(self, calls: Collection[str]) -> None:
        self.now = 0
        self.length = 0
        self.entries: list[Entry] = []
        self.waits: dict[int, Wait] = {}
        self.mailbox: list[Mail] = []
        self.values: dict[str, bytes] = {}
        self.stopping: str | None = None
        self._calls = calls
        self._bytes = 0
        self._last_written = 0
        self._length_at_stop = 0
        self._mail_count = 0
        self._call_count = 0
        self._question_count = 0
        # The signal that each wait has taken, by the number of its `waiting` entry.
        self._taken: dict[int, Mail] = {}

    def read(self, after: int) -> Page:
        """Returns a page, as a copy."""
        start = max(after - (self.length - len(self.entries)), 0)
        entries = json.loads(json.dumps(self.entries[start : start + PAGE_ENTRIES_MAX]))
        return {"entries": entries, "length": self.length, "stopping": self.stopping}

    def write(self, after: int, encoded: Sequence[bytes], drop: Sequence[int]) -> None:
        """Stores the entries of a worker, unless it has sent them before."""
        if after < self._last_written:
            return
        entries = [json.loads(each) for each in encoded]
        restarts = any(each["kind"] == "restart" and each["state"] == "completed" for each in entries)
        size = sum(map(len, encoded))
        assert len(entries) <= (1 if restarts else WRITE_ENTRIES_MAX), "a write has too many entries"
        assert size <= WRITE_BYTES_MAX, "a write is too large"
        if restarts:
            self.entries, self.waits, self._taken, self._bytes = [], {}, {}, 0
        elif len(self.entries) + len(entries) > ENTRIES_MAX or self._bytes + size > BYTES_MAX:
            detail = f"the journal has no room for {entries[0]['key']}: call `restart` now and then"
            raise TaskError("JOURNAL_FULL", detail, retryable=False)
        for number in drop:
            self.waits.pop(number, None)
        self.mailbox = sorted([*self.mailbox, *(self._taken.pop(each) for each in drop if each in self._taken)])
        for entry in entries:
            self._accept(entry)
        self._last_written = self.length
        self._deliver()

    def _accept(self, entry: Entry) -> None:
        if entry["state"] != "waiting":
            self._append(entry, entry)
        elif self.stopping is not None and entry["begunAfter"] <= self._length_at_stop:
            self._append(entry, self._cancelled())
        elif obstacle := self._obstacle(entry):
            self._append(entry, obstacle)
        else:
            duration = entry.get("duration")
            if entry["kind"] == "ask":
                duration = min(entry["question"].get("timeout", DAY_MS), QUESTION_TIMEOUT_MAX)
            self._call_count += entry["kind"] == "call"
            self._question_count += entry["kind"] == "ask"
            self._append(entry, entry)
            self.waits[self.length] = Wait(entry, self.length, None if duration is None else self.now + duration)

    def _obstacle(self, entry: Entry) -> Mapping[str, Any] | None:
        kind, limit = entry["kind"], None
        if kind == "call" and entry["name"] not in self._calls:
            return failure("CALL_UNKNOWN", f"the `calls` of the function have no `{entry['name']}`")
        if len(self.waits) >= WAITS_MAX:
            limit = f"{WAITS_MAX} open waits: give `map` a lower limit"
        elif kind == "call" and self._call_count >= CALLS_MAX:
            limit = f"{CALLS_MAX} calls: continue in a new run"
        elif kind == "ask" and self._question_count >= QUESTIONS_MAX:
            limit = f"{QUESTIONS_MAX} questions: continue in a new run"
        elif kind == "ask" and len(self.open("ask")) >= OPEN_QUESTIONS_MAX:
            limit = f"{OPEN_QUESTIONS_MAX} open questions: ask fewer at once"
        return failure("LIMIT_EXCEEDED", f"a function may have {limit}") if limit else None

    def _append(self, named: Entry, result: Mapping[str, Any]) -> None:
        self.length += 1
        entry = {"number": self.length, "at": (EPOCH + timedelta(milliseconds=self.now)).isoformat()}
        entry |= {name: named[name] for name in ("key", "kind", "digest", "begunAfter") if name in named}
        entry |= {name: result[name] for name in ("state", "value", "error") if name in result}
        self._bytes += len(json_bytes(entry.get("value"))) + len(named["key"])
        self.entries.append(entry)

    def open(self, kind: str) -> list[Wait]:
        """Returns the open waits of one kind."""
        return [wait for wait in self.waits.values() if wait.kind == kind]

    def end(self, wait: Wait, result: Mapping[str, Any]) -> None:
        """Ends a wait with the `state` and the `value` or `error` of `result`."""
        if len(json_bytes(result.get("value"))) > VALUE_BYTES_MAX:
            result = failure("RESULT_TOO_LARGE", f"the value has more than {VALUE_BYTES_MAX} bytes")
        del self.waits[wait.number]
        self._append(wait.sent, result)

    def signal(self, name: str, data: Any) -> None:
        """Gives a signal to the oldest wait for it, or stores it."""
        if len(self.mailbox) >= SIGNALS_MAX and not self._wait_for(name):
            raise OrcError("LIMIT_EXCEEDED", f"{SIGNALS_MAX} signals wait in the run already", executed=False)
        self._mail_count += 1
        self.mailbox.append(Mail(self._mail_count, name, data))
        self._deliver()

    def _deliver(self) -> None:
        for mail in list(self.mailbox):
            if wait := self._wait_for(mail.name):
                self.mailbox.remove(mail)
                self._taken[wait.number] = mail
                self.end(wait, {"state": "completed", "value": mail.data})

    def _wait_for(self, name: str) -> Wait | None:
        return next((wait for wait in self.open("signal") if wait.sent["name"] == name), None)

    def next_timer(self) -> Wait | None:
        """Returns the wait whose time ends first."""
        timed = (wait for wait in self.waits.values() if wait.until is not None)
        return min(timed, key=lambda wait: wait.until or 0, default=None)

    def expire(self, wait: Wait) -> None:
        """Moves the clock to the end of a wait's time."""
        self.now = max(self.now, wait.until or 0)
        answer = {"approved": False, "timedOut": True} if wait.kind == "ask" else None
        self.end(wait, {"state": "timedOut"} if wait.kind == "signal" else {"state": "completed", "value": answer})

    def stop(self, reason: str) -> None:
        """Begins the cleanup of a cancelled run."""
        self.stopping, self._length_at_stop = reason, self.length
        for wait in list(self.waits.values()):
            self.end(wait, self._cancelled())

    def _cancelled(self) -> Mapping[str, Any]:
        return failure("CANCELLED", self.stopping or "") | {"state": "cancelled"}

    def retry(self) -> None:
        """Continues the journal in a new run, which has the earlier run's signals, but none of its waits."""
        self.entries = [{**entry, "earlier": True} for entry in self.entries]
        self.waits, self.stopping = {}, None
        self._call_count = self._question_count = 0
