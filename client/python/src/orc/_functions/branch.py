"""One branch of a function: it gives its calls their keys, and replays or records each of them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn, TypeVar

from .._core.nodes import logger
from .._errors import UsageError
from .._values import json_bytes
from .._worker.failures import SuspendedError, TaskError
from .entries import ESCAPES, KEY_BYTES_MAX, Entry, StepError, copied, digest, encode_entry, error_of, failure

if TYPE_CHECKING:
    from .execution import Execution
    from .unreached import Doubt

T = TypeVar("T")
Fields = Mapping[str, Any]
"""Some fields of a new entry."""

DIVERGED = "JOURNAL_DIVERGED"
MISUSED = "FLOW_MISUSED"
# A check reads this in place of each digest of a run with masked values.
HIDDEN_DIGEST = "***"
WAITS = ("sleep", "signal", "call", "ask")
# A replay never suspends by itself, so it lets heartbeats and other handlers pass after this many calls.
CALLS_PER_TURN = 1000
STOPPED_CALLS_MAX = 10_000
# New work that is in doubt looks again at this interval, and gives code outside calls 5 s to reach the recorded call.
DOUBT_INTERVAL = 0.05
DOUBT_LOOKS_MAX = 100

# Tasks that never end. The garbage collector would throw into them once more.
_stubborn: set[asyncio.Future[None]] = set()


class MisuseError(TaskError):
    """Ends a function that has used its `Flow` in a way that no replay could repeat."""


class DivergedError(SuspendedError):
    """Pauses the run, because the code does not fit the entry `key`."""

    def __init__(self, key: str, reason: str, remedy: str = "deploy code that fits") -> None:
        super().__init__(DIVERGED, f"{key} {reason}: {remedy}, and resume the run", wait="resume")
        self.key = key
        self.reason = reason


class MismatchError(DivergedError):
    """The code does not fit a recorded result, the input or the `calls` of its run, even if it is deterministic."""


class Queued(NamedTuple):
    """An entry that is not sent yet. A `race` has its `winner`."""

    branch: Branch
    key: str
    encoded: bytes
    winner: int | None
    begins_effects: bool


@dataclass
class Race:
    """A race without an entry. Once one of its branches has ended, the others begin no new work."""

    is_closing: bool = False


class Branch:
    """The function itself is the root branch.

    Attributes:
        path: The prefix of its keys.
        races: The races around it that have no entry yet.
        last_number: The number of the latest result that it has read.
        has_thrown: Whether it has thrown a cancellation, so that its further calls are cleanup.
        is_stopped: Whether it has lost a race, or the execution has ended.
        has_ended: Whether it has returned its `value`, or raised its `error`.
    """

    def __init__(self, execution: Execution, parent: Branch | None, path: str) -> None:
        self.execution = execution
        self.path = path
        self.races: tuple[Race, ...] = parent.races if parent else ()
        self.last_number = 0
        self.has_thrown: bool = parent is not None and parent.has_thrown
        self.is_stopped = False
        self.has_ended = False
        self.value: Any = None
        self.error: BaseException | None = None
        self._parent = parent
        self._children: set[Branch] = set()
        self._task: asyncio.Task[None] | None = None
        self._counts: dict[str, int] = {}
        self._explicit_keys: set[str] = set()
        # The calls in progress, and whether each has a counted key.
        self._open: dict[str, bool] = {}
        self._blocked: set[str] = set()
        # How many open calls wait for the end of a doubt.
        self._held_count = 0
        self._call_count = 0
        self._stopped_call_count = 0
        # Whether a call with an explicit key has failed since the last counted call.
        self._has_keyed_failure = False
        self._abandoned: str | None = None

    def start(self, code: Callable[[], Awaitable[Any]], on_end: Callable[[Branch], None]) -> None:
        """Runs the branch in a task. `on_end` is not called for a branch that was stopped."""
        if self._parent:
            self._parent._children.add(self)
        self.execution.move_count += 1
        self.execution.active.add(self)
        self.execution.unreached.live.add(self.path)
        self._task = self.execution.spawn(self._run(code, on_end))

    async def _run(self, code: Callable[[], Awaitable[Any]], on_end: Callable[[Branch], None]) -> None:
        try:
            self.value = await code()
        except (KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:
            self.error = error
            if self._open and not self.is_stopped:
                # `asyncio.gather` raises the first error while its other calls still run.
                await self.execution.outlast_effects(self.path)
        self._task = None
        if self.is_stopped:
            return
        if self.error is None and (misuse := self._misuse_at_return()):
            self.execution.fail(MisuseError(MISUSED, misuse, retryable=False))
            return
        if self.error is not None:
            self.execution.unreached.excuse_overlaps(self.path)
        self.has_ended = True
        self.execution.move_count += 1
        on_end(self)
        self.stop()

    def stop(self) -> None:
        """Stops the branch, and all that it has begun."""
        self.is_stopped = True
        self.execution.unreached.live.discard(self.path)
        if self._parent:
            self._parent._children.discard(self)
        if task := self._task:
            self._task = None
            task.cancel()
        for key in self._open:
            self.execution.forget(key)
        for child in list(self._children):
            child.stop()
        self._update_activity()

    async def call(self, name: str, explicit_key: str | None, work: Callable[[str], Awaitable[T]]) -> T:
        """Gives the next call its key, and does its work."""
        if not (isinstance(name, str) and name and (explicit_key is None or isinstance(explicit_key, str))):
            await self.refuse(f"the name and the `key` of a call must be text, not {name!r} and {explicit_key!r}")
        key, is_counted = self._next_key(name, explicit_key), explicit_key is None
        if self.is_stopped and not self.has_ended:
            await self.halt()
        if misuse := self._misuse_of_call(key, is_counted):
            await self.refuse(misuse)
        if is_counted:
            self._has_keyed_failure = False
        else:
            self._explicit_keys.add(key)
            self.execution.has_explicit_keys = True
        if not self.execution.is_scouting:
            self.execution.host.on_call(self.path, key, is_counted=is_counted)
        self._open[key] = is_counted
        self._update_activity()
        try:
            self._call_count += 1
            if self._call_count % CALLS_PER_TURN == 0:
                await self._give_turn()
            if not is_counted:
                await self.execution.host.pace_overlapping_call()
            return await work(key)
        except asyncio.CancelledError:
            # A `TaskGroup` cancels its other calls after a recorded failure, and does so in each execution.
            if not self._has_keyed_failure:
                self._abandoned = key
            raise
        except Exception as error:
            self._has_keyed_failure = not is_counted
            if not (is_counted or isinstance(error, StepError)):
                self.execution.unreached.excuse_overlaps(self.path)
            raise
        finally:
            self.execution.forget(key)
            del self._open[key]
            self.unblock(key)

    def _next_key(self, name: str, explicit_key: str | None) -> str:
        if explicit_key is not None:
            return f"{self.path}{name.translate(ESCAPES)}[{explicit_key.translate(ESCAPES)}]"
        count = self._counts[name] = self._counts.get(name, -1) + 1
        return f"{self.path}{name.translate(ESCAPES)}#{count}"

    async def _give_turn(self) -> None:
        self.execution.move_count += 1
        await asyncio.sleep(0)
        await self.raise_if_stopped()

    def _misuse_of_call(self, key: str, is_counted: bool) -> str | None:
        if self.has_ended:
            return f"{key} uses the `Flow` of a branch that has ended"
        if self._open and (is_counted or self._open[next(iter(self._open))]):
            remedy = "use `all`, `map` or `race` with the `Flow` of each branch, or give both calls a `key`"
            return f"{key} began before {next(iter(self._open))} had ended: {remedy}"
        if key in self._explicit_keys:
            return f"{key} was used before: give each call its own `key`"
        if len(key.encode(errors="replace")) > KEY_BYTES_MAX:
            return f"the key {key[:80]}… has more than {KEY_BYTES_MAX} bytes: use shorter names"
        return self._misuse_of_cancel()

    def _misuse_at_return(self) -> str | None:
        if self._open:
            return f"the code returned before {next(iter(self._open))} had ended: await each call"
        return self._misuse_of_cancel()

    def _misuse_of_cancel(self) -> str | None:
        remedy = "for a time limit, use `race` with a `sleep`, or put the limit inside the step"
        return self._abandoned and f"the code cancelled {self._abandoned}, which a replay cannot repeat: {remedy}"

    async def replay(
        self,
        key: str,
        kind: str,
        digest: str,
        begin: Callable[[Fields], Awaitable[None]],
        *,
        has_effects: bool = False,
        ignores_stop: bool = False,
    ) -> Entry:
        """Returns the result of a call, or raises its recorded error. Without an entry, `begin` has to write one."""
        journal, unreached = self.execution.journal, self.execution.unreached
        entry = await self.find(key, kind, digest)
        if entry is None or entry["state"] == "started":
            if entry is None and (has_effects or kind in WAITS) and self._pending_cancel() is None:
                await self._begin_guarded(key, kind, digest)
            else:
                if kind == "restart":
                    await self._diverge_if(unreached.lost_signal(is_final=True))
                await self.wait_for_permission(key)
            head = {"key": key, "kind": kind, "digest": digest, "begunAfter": unreached.begun_after(key)}
            if entry:
                detail = "the step was interrupted, and may have had its effects: check that before you repeat it"
                await self.write(head | {"begunAfter": entry.get("begunAfter", 0)} | failure("OUTCOME_UNKNOWN", detail))
            elif (reason := self._pending_cancel()) is not None and not ignores_stop:
                await self.write(head | failure("CANCELLED", reason) | {"state": "cancelled"})
            else:
                await begin(head)
        while journal.latest[key]["state"] == "waiting":
            await self._wait_for_entry(key)
        if kind == "call" and journal.latest[key].get("error", {}).get("code") == "CALL_UNKNOWN":
            await self.suspend(MismatchError(key, "is not in the `calls` with which the run began"))
        return self.take(journal.latest[key])

    def _pending_cancel(self) -> str | None:
        return None if self.has_thrown else self.execution.journal.stopping

    async def _begin_guarded(self, key: str, kind: str, digest: str) -> None:
        """Returns if a new wait or step with effects may begin."""
        unreached = self.execution.unreached
        if (doubt := unreached.begin(key, kind, digest)) and doubt.overlap is None:
            await self._diverge_if(doubt)
        try:
            await self.wait_for_permission(key, is_guarded=True)
        finally:
            if "]" in key:
                # A `TaskGroup` may have cancelled the call.
                unreached.withdraw(key)

    async def find(self, key: str, kind: str, digest: str = "") -> Entry | None:
        """Returns the entry of a call, if it has one that fits."""
        entry = self.execution.journal.find(key)
        if entry and entry["kind"] != kind:
            await self.diverge(key, f"was recorded as a {entry['kind']}, and is now a {kind}")
        if entry and entry.get("digest", "") not in (digest, HIDDEN_DIGEST):
            await self.diverge(key, "was recorded with other arguments")
        if entry:
            self.execution.unreached.reach(entry)
        return entry

    def take(self, entry: Entry) -> Entry:
        """Reads a result."""
        self.last_number = max(self.last_number, entry["number"])
        self.execution.unreached.read(entry)
        if entry["state"] in ("failed", "cancelled"):
            if entry.get("earlier"):
                self.execution.kept_failures.append(entry["key"])
            self.has_thrown |= entry["state"] == "cancelled"
            raise error_of(entry)
        return {**entry, "value": copied(entry.get("value"))}

    async def wait_for_permission(self, key: str, *, is_guarded: bool = False) -> None:
        """Returns if a call may begin new work. Guarded work is what older code could not ignore after a rollback."""
        if self.races or (is_guarded and self.execution.unreached.claims):
            # Another branch may be about to replay its end, or a claim.
            await self.execution.settle()
            await self.raise_if_stopped()
        if is_guarded:
            await self._outlast_doubts()
        if self.execution.suspension is not None:
            await self.suspend(self.execution.suspension)
        while self.execution.host.is_dry or self.execution.is_scouting or any(race.is_closing for race in self.races):
            await self._wait_for_entry(key)

    async def _outlast_doubts(self) -> None:
        """Returns when no new work is in doubt. Diverges if the branches have gone as far as they can before that."""
        execution, unreached, stray_count, quiet_count = self.execution, self.execution.unreached, 0, 0
        self._held_count += 1
        try:
            while not execution.is_scouting and (doubt := unreached.doubt()):
                # A branch without an open call awaits something unrecorded, such as a lock of this branch.
                is_patient = doubt.overlap == "branch" and not unreached.trusts_branches
                strays = is_patient and any(not each._open for each in execution.active)
                works = any(len(each._open) > len(each._blocked) + each._held_count for each in execution.active)
                stray_count = stray_count + 1 if strays else 0
                quiet_count = 0 if strays or works or execution.is_writing else quiet_count + 1
                unreached.trusts_branches |= stray_count > DOUBT_LOOKS_MAX
                if quiet_count and execution.scout():
                    return
                if quiet_count > (DOUBT_LOOKS_MAX if execution.has_explicit_keys else 0):
                    await self._diverge_if(doubt)
                await asyncio.sleep(DOUBT_INTERVAL)
                await self.raise_if_stopped()
        finally:
            self._held_count -= 1

    async def write(self, fields: Fields, winner: int | None = None) -> None:
        """Returns when the journal has the entry."""
        await self.raise_if_stopped()
        self.execution.enqueue(Queued(self, fields["key"], encode_entry(fields), winner, fields["state"] == "started"))
        await self.execution.gate(fields["key"])
        await self.raise_if_stopped()

    async def _wait_for_entry(self, key: str) -> None:
        if not self.execution.waits:
            self.execution.notify()
        self.execution.waits[key] = self
        await self.block(key, self.execution.gate(key))

    async def block(self, key: str, gate: asyncio.Future[None]) -> None:
        """Waits, and lets the function park meanwhile. The code that opens the gate must call `unblock`."""
        self._blocked.add(key)
        self._update_activity()
        await gate
        await self.raise_if_stopped()

    def unblock(self, key: str) -> None:
        """Marks a call as active, before its task gets its turn."""
        self._blocked.discard(key)
        self._update_activity()

    def _update_activity(self) -> None:
        active = self.execution.active
        if self.is_stopped or 0 < len(self._open) == len(self._blocked):
            active.discard(self)
            if not active:
                self.execution.notify()
        else:
            active.add(self)

    async def raise_if_stopped(self) -> None:
        """A call in a task of the user's own is not cancelled with its branch, and a step may swallow that."""
        if self.is_stopped:
            await self.halt()

    async def halt(self) -> NoReturn:
        """Ends a call of a stopped branch."""
        self._stopped_call_count += 1
        if self._stopped_call_count == STOPPED_CALLS_MAX:
            action = self.execution.host.context.action
            logger.warning("the function %s catches `asyncio.CancelledError` in a loop, and stays in memory", action)
        if self._stopped_call_count >= STOPPED_CALLS_MAX:
            _stubborn.add(never := self.execution.loop.create_future())
            await never
        # Without this turn, a loop that catches the cancellation would block the worker.
        await asyncio.sleep(0)
        raise asyncio.CancelledError

    async def digest(self, key: str, value: Any) -> str:
        """Hashes the arguments of a call."""
        host, recorded = self.execution.host, self.execution.journal.latest.get(key, {}).get("digest", "")
        try:
            return digest(value, host.encoder, host.context._secrets.values(), recorded)
        except UsageError as error:
            detail = f"the arguments of {key}: {error.detail}. Bind other objects with `functools.partial`"
            await self.refuse(detail, "INVALID_PAYLOAD")

    async def encode_object(self, key: str, value: Any) -> bytes:
        """Encodes the input of a call or a restart, or a question."""
        try:
            encoded = json_bytes({} if value is None else value, self.execution.host.encoder)
        except UsageError as error:
            await self.refuse(f"the input of {key}: {error.detail}", "INVALID_PAYLOAD")
        if not encoded.lstrip().startswith(b"{"):
            await self.refuse(f"the input of {key} must be a mapping, a dataclass or a model", "INVALID_PAYLOAD")
        return encoded

    async def refuse(self, detail: str, code: str = MISUSED) -> NoReturn:
        """Fails the task for good, because the code has misused its `Flow`."""
        self.execution.fail(MisuseError(code, detail, retryable=False))
        await self.halt()

    async def _diverge_if(self, doubt: Doubt | None) -> None:
        if doubt:
            first = self.execution.unreached.earliest(doubt)
            await self.suspend(DivergedError(first.key, first.reason, first.remedy))

    async def diverge(self, key: str, reason: str) -> NoReturn:
        """Pauses the run."""
        await self.suspend(DivergedError(key, reason))

    async def suspend(self, error: TaskError) -> NoReturn:
        """Holds the branch, and ends the attempt when no step with effects runs."""
        self.execution.suspend(error)
        if not self.is_stopped:
            await self.execution.has_ended.wait()
        await self.halt()
