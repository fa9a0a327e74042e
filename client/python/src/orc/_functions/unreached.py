"""Finds changed code that would repeat an effect or lose a signal, because a recorded call has got another key.

A *claim* is a recorded call that no other key may replace: a step that has `started`, a `call`, or a wait that has
taken a signal or still can. New work is *in doubt* while the execution has not reached

- a claim that lies ahead of it, if both have effects. The new work may be that claim under another name;
- its twin: a claim with the same name and arguments anywhere else. The claim may have moved.

Unchanged code reaches each claim without new work, so its doubts end when the other branches have replayed. The
exceptions are no claims, or are set aside: the losers of races, the branches behind the limit of a `map`, and
overlapping calls that an error can keep from beginning.

A claim lies ahead until its branch has read an entry whose `begunAfter` is at least the claim's number. Work that
begins before a claim gets a lower `begunAfter`, so an added step does not hide a renamed one in a later execution.

Example: the journal has `charge#0` (entries 1 and 2) and `go#0` (3, begun after 2). A new `bill#0` with effects before
`go#0` is in doubt. Behind `go#0`, it is not, because the code has passed `charge#0` like any removed step.
"""

from __future__ import annotations

import math
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from .entries import Entry
from .journal import Journal, calls_above, forks_above

# The lanes of a branch are its explicit keys in brackets, and these two.
ALL = "*"
COUNTED = ""


class Identity(NamedTuple):
    """What twins have in common. A wait for a signal has only a name."""

    is_signal: bool
    name: str
    digest: str = ""
    explicit_keys: str = ""


class Claim(NamedTuple):
    """`number` is that of the `started` or `waiting` entry."""

    key: str
    number: int
    identity: Identity


class Doubt(NamedTuple):
    """The recorded key, with the parts of the message.

    Attributes:
        overlap: How the recorded call may run beside the new one: in another `branch`, with an explicit `key`, or not.
    """

    key: str
    reason: str
    remedy: str
    overlap: str | None = None


class Unreached:
    """The claims that an execution has not reached. It is created before the first call.

    Attributes:
        claims: By their keys.
        trusts_branches: Whether a claim in another branch casts no doubt, because that branch may still reach it.
    """

    def __init__(self, journal: Journal) -> None:
        self.claims: dict[str, Claim] = {}
        self.trusts_branches = False
        self._journal = journal
        # The claims that are not set aside.
        self._twins: defaultdict[Identity, OrderedDict[str, None]] = defaultdict(OrderedDict)
        self._below: defaultdict[str, list[Claim]] = defaultdict(list)
        # For each branch and lane, the highest `begunAfter` that was read.
        self._passed: Counter[tuple[str, str]] = Counter()
        self._doubtful: OrderedDict[str, Identity] = OrderedDict()
        # For each signal, the `begunAfter` and the key of its latest wait that the code has called.
        self._last_waits: dict[str, tuple[float, str]] = {}
        lanes: defaultdict[tuple[str, str, bool], dict[str, list[Claim]]] = defaultdict(dict)
        for claim in _claims_of(journal):
            self.claims[claim.key] = claim
            self._twins[claim.identity][claim.key] = None
            for path, segment in calls_above(claim.key):
                self._below[path].append(claim)
                for lane in (ALL, _lane_of(segment)):
                    lanes[path, lane, claim.identity.is_signal].setdefault(segment, []).append(claim)
        # For each branch, lane and sort of claim, the calls with the claims in or below them, in the journal's order.
        self._lanes = {place: list(calls.items()) for place, calls in lanes.items()}

    def reach(self, entry: Entry) -> None:
        """Notes that the code has made a recorded call."""
        if self.claims:
            self._remove(entry["key"])
            if entry["kind"] == "signal":
                self._note_wait(entry["key"], entry.get("begunAfter", 0))

    def read(self, entry: Entry) -> None:
        """Notes that a call has its result. Further work must depend on a failure, so that counts with its number."""
        if not self.claims or entry["kind"] == "race":
            return
        is_failure = entry["state"] in ("failed", "cancelled")
        number = entry["number"] if is_failure else entry.get("begunAfter", 0)
        for path, segment in calls_above(entry["key"]):
            for lane in (ALL, COUNTED if is_failure else _lane_of(segment)):
                self._passed[path, lane] = max(self._passed[path, lane], number)

    def begun_after(self, key: str) -> int:
        """Returns the `begunAfter` of a new call."""
        if not self.claims or self._journal.stopping is not None:
            return self._journal.read
        found = (self._ahead(key, is_signal=is_signal) for is_signal in (False, True))
        return min((each[1] for each in found if each), default=self._journal.read)

    def set_aside(self, path: str) -> None:
        """Notes that a branch waits for its turn in a `map`."""
        for claim in self._below.get(path, ()):
            self._twins[claim.identity].pop(claim.key, None)

    def take_up(self, path: str) -> None:
        """Notes that such a branch begins."""
        for claim in self._below.get(path, ()):
            if claim.key in self.claims:
                self._twins[claim.identity][claim.key] = None

    def forget(self, path: str, *, keyed_only: bool = False) -> None:
        """Gives up the claims of a branch that has lost, or those of overlapping calls that an error may have ended."""
        for claim in self._below.get(path, ()):
            if not keyed_only or "]" in claim.key[len(path) :]:
                self._remove(claim.key)

    def begin(self, key: str, kind: str, digest: str) -> Doubt | None:
        """Notes a new wait or step with effects, and returns the doubt about it."""
        if kind != "step" and "]" not in key:
            for fork, _ in forks_above(key):
                if (race := self._journal.latest.get(fork)) and not race.get("earlier"):
                    reason = f"was won by a branch without the new wait {key}, which would have no rival"
                    return Doubt(fork, reason, "deploy code that keeps the branches and their order")
        if not self.claims or kind not in ("step", "call", "signal"):
            return None
        if kind == "signal":
            self._note_wait(key, math.inf)
        identity = _identity_of(key, kind, digest)
        if doubt := self._doubt_about(key, identity):
            self._doubtful[key] = identity
        return doubt

    def withdraw(self, key: str) -> None:
        """Notes that new work will not begin after all."""
        self._doubtful.pop(key, None)

    def doubt(self) -> Doubt | None:
        """Returns the oldest doubt that has not ended."""
        while self._doubtful:
            if doubt := self._doubt_about(*next(iter(self._doubtful.items()))):
                return doubt
            self._doubtful.popitem(last=False)
        return None

    def lost_signal(self, *, is_final: bool) -> Doubt | None:
        """Must be called before the function parks, and with `is_final` before it returns or restarts."""
        for claim in self.claims.values() if self._journal.stopping is None else ():
            key, number, identity = claim
            if not identity.is_signal or key not in self._twins[identity]:
                continue
            # A function can park before an overlapping call has begun.
            if self._journal.latest[key]["state"] != "completed" if is_final else "]" in key:
                continue
            begun_after, later = self._last_waits.get(identity.name, (0, ""))
            if begun_after >= number and _overlap_of(key, later):
                return _moved(key, later)
            if is_final and number > self._passed["", ALL]:
                return Doubt(key, "is no longer reached, so its signal would be lost", _KEEP_WAIT)
        return None

    def earliest(self, doubt: Doubt) -> Doubt:
        """The index yields the last claim that lies ahead, but a renamed step is the first."""
        key, identity = next(iter(self._doubtful.items()), ("", None))
        if identity is None or identity.is_signal or not (ahead := self._ahead(key, is_signal=False)):
            return doubt
        effects = (each for each in self.claims.values() if not each.identity.is_signal and each.number > ahead[1])
        return doubt._replace(key=next((each.key for each in effects if not _overlap_of(each.key, key)), doubt.key))

    def _doubt_about(self, key: str, identity: Identity) -> Doubt | None:
        if identity.is_signal and self._journal.stopping is not None:
            return None
        ahead = None if identity.is_signal else self._ahead(key, is_signal=False)
        old = ahead[0].key if ahead else next(iter(self._twins.get(identity, ())), None)
        if old is None or (self.trusts_branches and _overlap_of(old, key) == "branch"):
            return None
        if identity.is_signal:
            return _moved(old, key)
        reason = f"has had its effects and is not reached, so the new {key} might repeat them"
        remedy = "deploy code that keeps the old key and adds new effects only behind it"
        return Doubt(old, reason, remedy, _overlap_of(old, key))

    def _ahead(self, key: str, *, is_signal: bool) -> tuple[Claim, int] | None:
        """Returns a claim that cannot run beside this call, with the number that its branch has passed."""
        for path, segment in reversed(list(calls_above(key))):
            lanes = {ALL: self._passed[path, ALL]}
            if own := _lane_of(segment):
                lanes = {COUNTED: lanes[ALL], own: max(self._passed[path, COUNTED], self._passed[path, own])}
            open_fork = None if path + segment == key else segment
            for lane, passed in lanes.items():
                claim = self._last_claim(self._lanes.get((path, lane, is_signal), []), open_fork)
                if claim and claim.number > passed and claim.key in self._twins[claim.identity]:
                    return claim, passed
        return None

    def _last_claim(self, calls: list[tuple[str, list[Claim]]], open_fork: str | None) -> Claim | None:
        """Discards the reached claims that it meets, so all searches together take linear time."""
        for index in reversed(range(len(calls))):
            segment, claims = calls[index]
            while claims and claims[-1].key not in self.claims:
                claims.pop()
            if not claims:
                del calls[index]
            elif segment != open_fork:
                return claims[-1]
        return None

    def _note_wait(self, key: str, begun_after: float) -> None:
        name = _name_of(key)
        self._last_waits[name] = max(self._last_waits.get(name, (0, "")), (begun_after, key))

    def _remove(self, key: str) -> None:
        if claim := self.claims.pop(key, None):
            self._twins[claim.identity].pop(key, None)


_KEEP_WAIT = "deploy code that keeps the old wait"


def _moved(old: str, key: str) -> Doubt:
    reason = f"is no longer reached, so the new wait {key} would miss its signal"
    return Doubt(old, reason, _KEEP_WAIT, _overlap_of(old, key))


def _claims_of(journal: Journal) -> Iterator[Claim]:
    interruptible = _beside_failures(journal) if journal.begun else set()
    for key, number in journal.begun.items():
        entry = journal.find(key)
        if entry is None or key in interruptible or journal.is_lost(key):
            continue
        if entry["kind"] != "signal" or entry["state"] in ("waiting", "completed"):
            yield Claim(key, number, _identity_of(key, entry["kind"], entry.get("digest", "")))


def _beside_failures(journal: Journal) -> set[str]:
    """The calls that overlap with a failed one. A replay raises at once, so a `TaskGroup` may not begin them."""
    if not any("]" in key and entry.get("error") for key, entry in journal.latest.items()):
        return set()
    counted: Counter[str] = Counter()
    groups: dict[str, set[tuple[str, int]]] = {}
    for key in journal.latest:
        groups[key] = {(path, counted[path]) for path, segment in calls_above(key) if _lane_of(segment)}
        counted.update(path for path, segment in calls_above(key) if not _lane_of(segment))
    failed = {group for key, entry in journal.latest.items() if entry.get("error") for group in groups[key]}
    return {key for key, own in groups.items() if own & failed}


def _identity_of(key: str, kind: str, digest: str) -> Identity:
    if kind == "signal":
        return Identity(True, _name_of(key))
    return Identity(False, _name_of(key), digest, "".join(map(_lane_of, key.split("/")[::2])))


def _overlap_of(old: str, key: str) -> str | None:
    for index, (one, other) in enumerate(zip(old.split("/"), key.split("/"))):
        if one != other:
            return "branch" if index % 2 else "key" if _lane_of(other) else None
    return None


def _name_of(key: str) -> str:
    return key.rpartition("/")[2].partition("#")[0].partition("[")[0]


def _lane_of(segment: str) -> str:
    return segment[segment.index("[") :] if segment.endswith("]") else COUNTED
