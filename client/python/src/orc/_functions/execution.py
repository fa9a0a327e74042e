"""Executes a function from its first line until it returns, fails or waits.

`docs/reference/journal.md` has the rules of replay. The function runs as a tree of branches, each in its own asyncio
task. A call of a branch looks up its key in the journal. Without an entry, it does its work, queues an entry, and takes
its result from the cluster's answer. One writer sends the queue. `Execution.run` only supervises:

    state    condition                          next
    active   a branch has work that is no wait  reads the journal meanwhile, if another branch waits
    idle     all branches wait                  lingers for as long as the host says, and then parks
    scouting `scout` has lifted the limits      lets the branches replay, and then executes the function again
    leaving  `suspend` has been called          begins nothing, and ends when the steps with effects are recorded
    ended    `end` has been called              cancels the branches, and returns or raises the ending

Invariants:

- The first ending is final. Parking, a divergence, a misuse and a lost attempt are endings, and no exceptions of the
  function's calls.
- A stopped branch executes and writes nothing. Python cannot discard a coroutine without unwinding it, so the branch
  gets `asyncio.CancelledError`, as does each of its further calls. Catching that changes no outcome.
- A branch that begins before its turn in a `map` may see other variables. So a scouting execution writes nothing and
  has no result. Only the claims that it has reached count for the next one.
- One write is in flight, and the journal is read to its end before the next.

The engine assumes that the function makes the same calls with the same arguments when it gets the same results, and
that it awaits each call to its end. A branch refuses calls whose keys would depend on timing.

Example: `step("charge")` writes entry 1, and `signal("shipped")` entry 2. All branches wait, so the attempt parks
with `seen` 2. The signal becomes entry 3, and the next execution passes both calls without a write.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from .._worker.failures import PARKED, PayloadError, SuspendedError, TaskError, find_task_error, no_verdict
from . import branch as branches
from .branch import Branch, DivergedError, MismatchError, Queued
from .entries import WRITE_BYTES_MAX, WRITE_ENTRIES_MAX, Entry, StepError, copied
from .flow import Flow
from .host import Host, Page
from .journal import Journal
from .spending import Meter
from .unreached import Doubt, Unreached

Body = Callable[[Any, Flow], Awaitable[Any]]
"""Calls the function with its input."""

# A result needs two turns of the event loop to pass from a branch to its parent.
QUIET_TURNS = 4
# Calls with explicit keys come from tasks of other libraries, whose progress the engine cannot see.
QUIET_TURNS_WITH_KEYS = 100
# While other branches work, the answers to their writes bring most news.
READ_DELAY = 0.05
READ_WAIT = 30.0
UNWINDING_MAX = 1.0
THREADS_MAX = 32
# The rest of a write is for `drop` and the other fields.
BATCH_BYTES_MAX = WRITE_BYTES_MAX // 2
HAS_ACTED = "it has had its effects: let the function catch this error, and retry again"
WAS_HANDLED = (
    "the function has recorded further steps after that failure: "
    "use `orc runs rerun`, which begins with an empty journal"
)


async def execute(body: Body, payload: Any, host: Host, journal_length: int) -> Any:
    """Returns the function's result. Raises its error, or the `TaskError` with which the attempt ends."""
    journal = Journal()
    while journal.read < journal_length:
        page = await host.read(journal.read, READ_WAIT)
        journal_length, journal.stopping = max(journal_length, page["length"]), page.get("stopping")
        for entry in page["entries"]:
            journal.add(entry)
    journal.inherited = journal.read
    unreached = Unreached(journal)
    while True:
        execution = Execution(host, journal, unreached)
        ending = await execution.run(body, copied(journal.restart.get("value") if journal.restart else payload))
        if ending.error is not None:
            found = find_task_error(ending.error)
            raise RecordedError(found) if isinstance(found, StepError) else ending.error
        if execution.is_scouting:
            unreached.begin_again()
        elif ending.restarts:
            unreached = Unreached(journal)
        else:
            return ending.value


class RecordedError(StepError):
    """A recorded failure that has ended the function. Only a message reaches the cluster, so this one has the key."""

    def __init__(self, uncaught: StepError) -> None:
        super().__init__(uncaught.code, f"{uncaught.key}: {uncaught.message}", uncaught.key)
        self.uncaught = uncaught


@dataclass(frozen=True)
class Ending:
    """How an execution has ended."""

    value: Any = None
    error: BaseException | None = None
    restarts: bool = False


class Execution:
    """The state that all branches share.

    Attributes:
        active: The branches that do more than wait.
        waits: The keys of the calls that wait for the cluster.
        move_count: Grows when a branch begins, ends, or pauses in a long replay.
        has_explicit_keys: Whether calls may overlap.
        limits: For each open fork, a function that begins its branches up to the last with claims, if any.
        is_scouting: Whether branches have begun before their turn.
        suspension: Why the attempt ends as soon as no step with effects runs.
        kept_failures: The keys of the failures of an earlier run that the function has read.
        running_steps: The keys of the steps without effects that have begun, and have no recorded result yet.
    """

    def __init__(self, host: Host, journal: Journal, unreached: Unreached) -> None:
        self.host = host
        self.journal = journal
        self.unreached = unreached
        self.loop = asyncio.get_running_loop()
        self.active: set[Branch] = set()
        self.waits: dict[str, Branch] = {}
        self.move_count = 0
        self.has_explicit_keys = False
        self.limits: dict[str, Callable[[], bool]] = {}
        self.is_scouting = False
        self.suspension: TaskError | None = None
        self.has_ended = asyncio.Event()
        self.kept_failures: list[str] = []
        self.running_steps: set[str] = set()
        self.thread_permits = asyncio.Semaphore(THREADS_MAX)
        self.blocking_steps: set[asyncio.Future[Any]] = set()
        self._root = Branch(self, None, "")
        self._ending: Ending | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._queue: deque[Queued] = deque()
        self._writer: asyncio.Task[None] | None = None
        # The open steps whose `started` entry was sent.
        self._effects: set[str] = set()
        self._call_ended = asyncio.Event()
        # Whether the suspension can wait for all running steps.
        self._is_handover = True
        # The calls that the next entry with their key resumes.
        self._gates: dict[str, asyncio.Future[None]] = {}
        self._changed: asyncio.Future[None] = self.loop.create_future()

    @cached_property
    def meter(self) -> Meter:
        """The spending of the attempt."""
        return Meter(self)

    @property
    def is_writing(self) -> bool:
        """Whether a write is due or in flight."""
        return self._writer is not None

    async def run(self, body: Body, payload: Any) -> Ending:
        """Supervises the function until it has an ending."""
        self.host.on_begin()
        flow = Flow(self._root)
        self._root.start(lambda: body(payload, flow), self._end_with)
        try:
            while self._ending is None:
                await (self._supervise_scouting() if self.is_scouting else self._supervise())
        except asyncio.CancelledError:
            # The attempt was interrupted. It keeps its slot while its code runs, like any other handler.
            self.end(Ending())
            if unfinished := {*self._tasks, *self.blocking_steps}:
                await asyncio.wait(unfinished)
            raise
        finally:
            self.end(Ending())
        if unwinding := [task for task in self._tasks if not task.done()]:
            await asyncio.wait(unwinding, timeout=UNWINDING_MAX)
        return self._ending

    def _end_with(self, root: Branch) -> None:
        if self.suspension is not None:
            self.fail(self.suspension)
        elif self.is_scouting:
            self.end(Ending())
        elif isinstance(root.error, PayloadError) and self.journal.read:
            self.fail(MismatchError("input", f"does not fit the function's type ({root.error.message})"))
        elif root.error is not None:
            self.fail(self._explain(root.error))
        elif lost := self.unreached.lost_signal(is_final=True):
            self.diverge(lost)
        else:
            self.end(Ending(root.value))

    def _explain(self, raised: BaseException) -> BaseException:
        """Says why a retry of the run has not repeated the failure that ends the function."""
        error = find_task_error(raised)
        if error is None or not self.kept_failures or any(no_verdict(error).values()):
            return raised
        if isinstance(error, StepError) and error.key in self.kept_failures:
            return type(error)(error.code, f"{error.message}. {self._why_kept(error.key)}", error.key)
        if all(entry.get("earlier") for entry in self.journal.latest.values()):
            # The function has replaced the failure with an error of its own.
            message = f"{error.message}. {self._why_kept(self.kept_failures[-1])}"
            explained = TaskError(error.code, message, retryable=error.retryable, output=error.output)
            explained.__cause__ = raised
            return explained
        return raised

    def _why_kept(self, key: str) -> str:
        reason = HAS_ACTED if self.journal.has_lost_result(key) else WAS_HANDLED
        return f"The retry has not repeated {key}, because {reason}"

    async def _supervise(self) -> None:
        self._changed = self.loop.create_future()
        if self.suspension is not None:
            if self._has_awaited_steps():
                await self._changed
            else:
                self.fail(self.suspension)
        elif self._is_idle():
            await self.settle(QUIET_TURNS_WITH_KEYS if self.has_explicit_keys else QUIET_TURNS)
            if not self._changed.done() and (linger := self._linger()):
                await self._listen(linger, self.host.leaving)
            if not self._changed.done() and self._is_idle():
                if not self.host.is_dry and (lost := self.unreached.lost_signal(is_final=False)):
                    if self.scout():
                        return
                    self.diverge(lost)
                detail = f"the function gave up its slot to wait for {', '.join(list(self.waits)[:3])}"
                self.fail(SuspendedError(PARKED, detail, wait="journal", seen=self.journal.read))
        elif not self.waits:
            await self._changed
        elif not (await asyncio.wait([self._changed], timeout=READ_DELAY))[0]:
            await self._listen(READ_WAIT, None)

    def scout(self) -> bool:
        """Must be called before an unreached claim pauses the run. Returns whether later branches may reach it."""
        earlier = set(self.unreached.live)
        if not self.unreached.has_scouted and sum(lift() for lift in self.limits.values()):
            self.unreached.live -= earlier
            self.is_scouting = True
            self.notify()
        return self.is_scouting

    async def _supervise_scouting(self) -> None:
        for _ in range(branches.DOUBT_LOOKS_MAX):
            await asyncio.sleep(branches.DOUBT_INTERVAL)
            await self.settle()
            if self._ending or not self.unreached.claims or not (self.active or self.has_explicit_keys):
                break
        # An early branch may wait for a lock of a held one.
        for path in self.unreached.live if self.active else ():
            self.unreached.forget(path)
        self.end(Ending())

    def _is_idle(self) -> bool:
        return not self.active and not self.is_writing

    def _linger(self) -> float:
        waits = [self.journal.latest[key] for key in self.waits if key in self.journal.latest]
        return self.host.linger(waits, self.journal.entry_count)

    async def _listen(self, seconds: float, until: asyncio.Event | None) -> None:
        """Reads the next entries, unless the state changes or `until` is set first."""

        async def read() -> None:
            await self._read_to_end(await self.host.read(self.journal.read, seconds))

        tasks: list[asyncio.Future[Any]] = [self.loop.create_task(self._guarded(read))]
        tasks += [self.loop.create_task(until.wait())] if until else []
        try:
            await asyncio.wait([*tasks, self._changed], return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()

    def notify(self) -> None:
        """Makes the supervisor look at the state again."""
        if not self._changed.done():
            self._changed.set_result(None)

    async def settle(self, quiet_turns: int = QUIET_TURNS) -> None:
        """Returns when the branches have gone as far as they can without waiting."""
        turns_left = quiet_turns
        while turns_left:
            before = self.move_count
            await asyncio.sleep(0)
            turns_left = turns_left - 1 if self.move_count == before else quiet_turns

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Starts the task of a branch."""
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def end(self, ending: Ending) -> None:
        """Stops all branches, unless the execution has ended already."""
        if self._ending is None:
            self._ending = ending
            self.has_ended.set()
            self._root.stop()
            if self._writer:
                self._writer.cancel()
            self.notify()

    def fail(self, error: BaseException) -> None:
        """Ends the attempt with an error that the function does not see."""
        self.end(Ending(error=error))

    def suspend(self, error: TaskError) -> None:
        """Like `fail`, for a function that continues later. An interrupted step with effects would then fail it."""
        if self.suspension is None:
            self.suspension = error
        self._is_handover &= error.code == PARKED
        if not self._has_awaited_steps():
            self.fail(self.suspension)
        self.notify()

    def _has_awaited_steps(self) -> bool:
        return bool(self._effects or (self._is_handover and self.running_steps))

    async def outlast_effects(self, path: str) -> None:
        """Returns when no step with effects runs in or below a branch."""
        while any(key.startswith(path) for key in self._effects):
            self._call_ended.clear()
            await self._call_ended.wait()

    def handover(self, has_effects: bool) -> SuspendedError | None:
        """Returns the ending before any step of a paused run, or before a step with effects on a worker that drains."""
        host, journal = self.host, self.journal
        is_leaving = has_effects and host.leaving and host.leaving.is_set() and host.context.run_id
        if not (is_leaving or journal.is_paused) or journal.stopping is not None:
            return None
        # A task that parks before the end of its journal returns to its queue at once.
        parked = SuspendedError(
            PARKED, "the run is paused, or its worker drains", wait="journal", seen=journal.inherited
        )
        return parked if journal.read > journal.inherited else None

    def diverge(self, doubt: Doubt) -> None:
        """Pauses the run."""
        self.suspend(DivergedError(doubt.key, doubt.reason, doubt.remedy))

    def gate(self, key: str) -> asyncio.Future[None]:
        """Returns a future that is done when the journal has a new entry with this key."""
        gate = self._gates[key] = self.loop.create_future()
        return gate

    def forget(self, key: str) -> None:
        """Cancels the gate of a call that is over."""
        self.waits.pop(key, None)
        self._effects.discard(key)
        self._call_ended.set()
        self.running_steps.discard(key)
        if self.suspension is not None:
            self.notify()
        if gate := self._gates.pop(key, None):
            gate.cancel()

    def enqueue(self, queued: Queued) -> None:
        """Adds an entry to the next write."""
        self._queue.append(queued)
        self._writer = self._writer or self.loop.create_task(self._guarded(self._write_queue))

    async def _write_queue(self) -> None:
        while batch := self._next_batch():
            # No write is in flight here, so the journal has each wait that a loser has begun.
            races = ((each.key, each.winner) for each in batch if each.winner is not None)
            drop = [number for race, winner in races for number in self.journal.waits_of_losers(race, winner)]
            after = self.journal.read
            await self._read_to_end(await self.host.write(after, [each.encoded for each in batch], drop))
            if self.journal.read == after:
                raise TaskError("JOURNAL_LOST", f"the cluster has not stored {batch[0].key}", retryable=False)
        self._writer = None
        if not self.active:
            self.notify()

    def _next_batch(self) -> list[Queued]:
        batch: list[Queued] = []
        size = 0
        while self._queue and len(batch) < WRITE_ENTRIES_MAX and size < BATCH_BYTES_MAX:
            queued = self._queue.popleft()
            has_begun = queued.key in self._effects or queued.key in self.running_steps
            if not queued.branch.is_stopped and (self.suspension is None or has_begun):
                if queued.begins_effects:
                    self._effects.add(queued.key)
                batch.append(queued)
                size += len(queued.encoded)
        return batch

    async def _read_to_end(self, page: Page) -> None:
        while True:
            self.journal.stopping = self.journal.stopping or page.get("stopping")
            self.journal.is_paused = page.get("paused", False)
            for entry in page["entries"]:
                # A read that overlaps a write brings the same entries.
                if entry["number"] > self.journal.read:
                    self._receive(entry)
            if self.journal.read >= page["length"]:
                return
            page = await self.host.read(self.journal.read, READ_WAIT)

    def _receive(self, entry: Entry) -> None:
        self.journal.add(entry)
        if self.journal.restart is entry:
            self.end(Ending(restarts=True))
        elif (gate := self._gates.pop(entry["key"], None)) and not gate.done():
            gate.set_result(None)
            if branch := self.waits.pop(entry["key"], None):
                branch.unblock(entry["key"])

    async def _guarded(self, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except Exception as error:
            self.fail(error)
