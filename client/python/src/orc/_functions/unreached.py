"""Finds changed code that would repeat an effect or lose a signal, because a recorded call has got another key.

A *claim* is a recorded call that no other key may replace: a step that has `started`, a `call`, or a wait that has
taken a signal or still can. New work is *in doubt* while the execution has not reached

- a claim that its branch has not passed, if both have effects. The new work may be that claim under another name or
  in another place. A claim with an explicit key counts only for counted calls and for its own key;
- its twin: a claim with the same name and arguments anywhere else. The claim may have moved, or got another key.

Unchanged code reaches each claim without new work, so its doubts end when the other branches have replayed, or when
`Execution.scout` has reached those behind the limit of a `map`. The effects of a race's losers are only twins, and only
for its winner. An error can keep an overlapping call from beginning, so its claim is *excused*: it counts only for its
twins and its own key.

A claim is passed when the code has reached an entry whose `begunAfter` is at least the claim's number, and which is not
in another branch of a fork around the claim. Work that begins before a claim gets a lower `begunAfter`, so an added
step does not hide a renamed one in a later execution.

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
        live: The paths of the branches that have begun and not ended.
        trusts_branches: Whether a claim in another live branch casts no doubt, because that branch may wait for a lock.
        has_scouted: Whether the branches behind the limits have replayed.
    """

    def __init__(self, journal: Journal) -> None:
        self.claims: dict[str, Claim] = {}
        self.live: set[str] = set()
        self.trusts_branches = False
        self.has_scouted = False
        self._journal = journal
        self._twins: defaultdict[Identity, OrderedDict[str, None]] = defaultdict(OrderedDict)
        # The claims with effects that other branches may have to wait for, by their explicit keys.
        self._effects: defaultdict[str, OrderedDict[str, None]] = defaultdict(OrderedDict)
        self._excused: set[str] = set()
        self._below: defaultdict[str, list[Claim]] = defaultdict(list)
        self._lost_effects = dict(_lost_effects_of(journal))
        # For each branch and lane, the two calls in or below which the highest `begunAfter` was reached.
        self._passed: dict[tuple[str, str], dict[str, int]] = {}
        # For each branch, the number of the last failure that was read.
        self._failed: Counter[str] = Counter()
        self._doubtful: OrderedDict[str, Identity] = OrderedDict()
        # For each signal, the `begunAfter` and the key of its latest wait that the code has called.
        self._last_waits: dict[str, tuple[float, str]] = {}
        lanes: defaultdict[tuple[str, str, bool], dict[str, list[Claim]]] = defaultdict(dict)
        for claim in _claims_of(journal):
            self.claims[claim.key] = claim
            self._twins[claim.identity][claim.key] = None
            if not claim.identity.is_signal:
                self._effects[_explicit_keys_of(claim.key)][claim.key] = None
            for path, segment in calls_above(claim.key):
                self._below[path].append(claim)
                for lane in (ALL, _lane_of(segment)):
                    lanes[path, lane, claim.identity.is_signal].setdefault(segment, []).append(claim)
        # For each branch, lane and sort of claim, the calls with the claims in or below them, in the journal's order.
        self._lanes = {place: list(calls.items()) for place, calls in lanes.items()}
        for key in _beside_failures(journal) if self.claims else ():
            self._excuse(key)

    def begin_again(self) -> None:
        """Keeps for the next execution what a scouting one has reached."""
        self.trusts_branches, self.has_scouted = False, True
        self._doubtful.clear()

    def reach(self, entry: Entry) -> None:
        """Notes that the code has made a recorded call."""
        if self.claims:
            self.claims.pop(entry["key"], None)
            self._pass(entry, entry.get("begunAfter", 0))
            if entry["kind"] == "signal":
                self._note_wait(entry["key"], entry.get("begunAfter", 0))

    def read(self, entry: Entry) -> None:
        """Notes that a call has its result. Further work must depend on a failure, so that counts with its number."""
        if not self.claims:
            return
        is_failure = entry["state"] in ("failed", "cancelled")
        self._pass(entry, entry["number"] if is_failure else entry.get("begunAfter", 0))
        for path, _ in calls_above(entry["key"]) if is_failure else ():
            self._failed[path] = max(self._failed[path], entry["number"])

    def begun_after(self, key: str) -> int:
        """Returns the `begunAfter` of a new call."""
        if not self.claims or self._journal.stopping is not None:
            return self._journal.read
        found = (self._ahead(key, is_signal=is_signal) for is_signal in (False, True))
        return min((each[1] for each in found if each), default=self._journal.read)

    def has_claims(self, path: str) -> bool:
        """Whether the journal has claims in or below a branch."""
        return path in self._below

    def forget(self, path: str) -> None:
        """Gives up the claims of a branch that has lost a race, or may wait for a lock."""
        for claim in self._below.get(path, ()):
            self.claims.pop(claim.key, None)

    def excuse_overlaps(self, path: str) -> None:
        """Notes an error that may have ended the overlapping calls of a branch."""
        for claim in self._below.get(path, ()):
            if "]" in claim.key[len(path) :]:
                self._excuse(claim.key)

    def begin(self, key: str, kind: str, digest: str) -> Doubt | None:
        """Notes a new wait or step with effects, and returns the doubt about it."""
        identity = _identity_of(key, kind, digest)
        for fork, _ in forks_above(key):
            if kind in ("step", "call") and (old := self._lost_effects.get((fork, identity))):
                return Doubt(old, f"has had its effects in a loser, so the new {key} might repeat them", _KEEP_ORDER)
            race = self._journal.latest.get(fork)
            if race and not race.get("earlier") and kind != "step" and "]" not in key[len(fork) :]:
                reason = f"was won by a branch without the new wait {key}, which would have no rival"
                return Doubt(fork, reason, _KEEP_ORDER)
        if not self.claims or kind not in ("step", "call", "signal"):
            return None
        if kind == "signal":
            self._note_wait(key, math.inf)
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
            if not identity.is_signal:
                continue
            # A function can park before an overlapping call has begun.
            if self._journal.latest[key]["state"] != "completed" if is_final else "]" in key:
                continue
            begun_after, later = self._last_waits.get(identity.name, (0, ""))
            if begun_after >= number and _overlap_of(key, later):
                return _moved(key, later)
            if is_final and not self._is_passed(claim):
                return Doubt(key, "is no longer reached, so its signal would be lost", _KEEP_WAIT)
        return None

    def earliest(self, doubt: Doubt) -> Doubt:
        """The index yields the last claim that lies ahead, but a renamed step is the first."""
        key, identity = next(iter(self._doubtful.items()), ("", None))
        if identity is None or identity.is_signal or not self._ahead(key, is_signal=False):
            return doubt
        effects = (each for each in self.claims.values() if not (each.identity.is_signal or self._is_passed(each)))
        keys = (each.key for each in effects if each.key not in self._excused and not _overlap_of(each.key, key))
        return doubt._replace(key=next(keys, doubt.key))

    def _doubt_about(self, key: str, identity: Identity) -> Doubt | None:
        if identity.is_signal and self._journal.stopping is not None:
            return None
        ahead = None if identity.is_signal else self._ahead(key, is_signal=False)
        old = ahead[0].key if ahead else self._elsewhere(key, identity)
        if old is None:
            return None
        if identity.is_signal:
            return _moved(old, key)
        reason = f"has had its effects and is not reached, so the new {key} might repeat them"
        return _doubt(old, key, reason, "deploy code that keeps the old key and adds new effects only behind it")

    def _elsewhere(self, key: str, identity: Identity) -> str | None:
        """Returns a twin, or a claim that another branch has not passed. Discards the others that it meets."""
        twins = self._twins[identity]
        effects = () if identity.is_signal else (self._effects[""], self._effects[_explicit_keys_of(key)])
        for keys in (twins, *effects):
            while keys:
                old = next(iter(keys))
                claim, branch = self.claims.get(old), _branch_apart(old, key)
                is_trusted = self.trusts_branches and branch in self.live
                if claim and not is_trusted and (keys is twins or (branch and self._is_due(claim, branch))):
                    return old
                del keys[old]
        return None

    def _is_due(self, claim: Claim, branch: str) -> bool:
        return claim.key not in self._excused and not self._is_passed(claim, branch, is_own_key=True)

    def _ahead(self, key: str, *, is_signal: bool) -> tuple[Claim, int] | None:
        """Returns a claim that cannot run beside this call, with the number that its branch has passed."""
        for path, segment in reversed(list(calls_above(key))):
            own, open_fork = _lane_of(segment), None if path + segment == key else segment
            for lane in (COUNTED, own) if own else (ALL,):
                if found := self._last_claim((path, lane, is_signal), open_fork):
                    passed = self._passed_beside(path, found[0], is_own_key=lane.endswith("]"))
                    return found[1], max(passed, self._failed[path])
        return None

    def _last_claim(self, place: tuple[str, str, bool], open_fork: str | None) -> tuple[str, Claim] | None:
        """Discards the reached and passed claims that it meets, so all searches together take linear time."""
        calls, is_own_key = self._lanes.get(place, []), place[1].endswith("]")

        def counts(claim: Claim) -> bool:
            is_open = claim.key in self.claims and (is_own_key or claim.key not in self._excused)
            return is_open and not self._is_passed(claim, place[0], is_own_key=is_own_key)

        for index in reversed(range(len(calls))):
            segment, claims = calls[index]
            while claims and not counts(claims[-1]):
                claims.pop()
            if not claims:
                del calls[index]
            elif segment != open_fork:
                return segment, claims[-1]
        return None

    def _is_passed(self, claim: Claim, branch: str = "", *, is_own_key: bool = False) -> bool:
        """Only the entries in or below `branch` count."""
        levels = (level for level in calls_above(claim.key) if len(level[0]) >= len(branch))
        return any(self._passed_beside(*level, is_own_key=is_own_key) >= claim.number for level in levels)

    def _passed_beside(self, path: str, segment: str, *, is_own_key: bool) -> int:
        """The highest `begunAfter` of a branch's other calls. With `is_own_key`, other explicit keys do not count."""
        own = _lane_of(segment)
        lanes = (self._passed.get((path, lane), {}) for lane in ((COUNTED, own) if is_own_key and own else (ALL,)))
        return max((number for calls in lanes for call, number in calls.items() if call != segment), default=0)

    def _note_wait(self, key: str, begun_after: float) -> None:
        name = _name_of(key)
        self._last_waits[name] = max(self._last_waits.get(name, (0, "")), (begun_after, key))

    def _pass(self, entry: Entry, number: int) -> None:
        for path, segment in calls_above(entry["key"]) if entry["kind"] != "race" else ():
            for lane in (ALL, _lane_of(segment)):
                calls = self._passed.setdefault((path, lane), {})
                calls[segment] = max(calls.get(segment, 0), number)
                if len(calls) > 2:
                    del calls[min(calls, key=calls.__getitem__)]

    def _excuse(self, key: str) -> None:
        self._excused.add(key)
        if key in self.claims and self.claims[key].identity.is_signal:
            del self.claims[key]


_KEEP_WAIT = "deploy code that keeps the old wait"
_KEEP_ORDER = "deploy code that keeps the branches and their order"


def _moved(old: str, key: str) -> Doubt:
    reason = f"is no longer reached, so the new wait {key} would miss its signal"
    return _doubt(old, key, reason, _KEEP_WAIT)


def _doubt(old: str, key: str, reason: str, remedy: str) -> Doubt:
    overlap = _overlap_of(old, key)
    return Doubt(old, reason, f"{remedy}, with no lock around these calls" if overlap == "key" else remedy, overlap)


def _claims_of(journal: Journal) -> Iterator[Claim]:
    for key, number in journal.begun.items():
        entry = journal.find(key)
        if entry is None or any(journal.races_lost_by(key)):
            continue
        if entry["kind"] != "signal" or entry["state"] in ("waiting", "completed"):
            yield Claim(key, number, _identity_of(key, entry["kind"], entry.get("digest", "")))


def _lost_effects_of(journal: Journal) -> Iterator[tuple[tuple[str, Identity], str]]:
    """Yields the effects of losers by their race and identity, unless a retry lets the winner go on."""
    for key in journal.begun:
        for race, winner in journal.races_lost_by(key):
            entry = journal.find(key)
            if entry and entry["kind"] != "signal" and not journal.may_continue(race, winner):
                yield (race, _identity_of(key, entry["kind"], entry.get("digest", ""))), key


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
    return Identity(True, _name_of(key)) if kind == "signal" else Identity(False, _name_of(key), digest)


def _explicit_keys_of(key: str) -> str:
    return "".join(map(_lane_of, key.split("/")[::2]))


def _branch_apart(old: str, key: str) -> str | None:
    """The path of the branch with `old`, if the keys are in different branches of one fork."""
    segments = old.split("/")
    index = next((index for index, (one, other) in enumerate(zip(segments, key.split("/"))) if one != other), 0)
    return "/".join(segments[: index + 1]) + "/" if index % 2 else None


def _overlap_of(old: str, key: str) -> str | None:
    for index, (one, other) in enumerate(zip(old.split("/"), key.split("/"))):
        if one != other:
            return "branch" if index % 2 else "key" if _lane_of(other) else None
    return None


def _name_of(key: str) -> str:
    return key.rpartition("/")[2].partition("#")[0].partition("[")[0]


def _lane_of(segment: str) -> str:
    return segment[segment.index("[") :] if segment.endswith("]") else COUNTED
