"""Tests durable functions without a cluster, and workflow files on a `DevCluster`.

Example:
    run = FunctionRun(newsletter, {"user": "ada"})
    run.advance("90d")
    run.signal("stop")
    assert run.result() == 4
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import json
from collections.abc import Callable, Mapping
from datetime import timedelta
from typing import Any, Literal

from ._errors import UsageError
from ._functions.branch import DivergedError, MisuseError
from ._functions.entries import VALUE_BYTES_MAX, failure
from ._functions.execution import Ending, RecordedError
from ._testing.determinism import Auditor, NondeterminismError
from ._testing.dev_cluster import DevCluster
from ._testing.host import Account, MemoryHost
from ._testing.memory import MemoryJournal, Wait
from ._values import Duration, Encoder, encode_json, json_bytes, milliseconds, present
from ._worker.failures import TaskError, no_verdict
from ._worker.handlers import Task
from ._worker.questions import Question
from ._worker.threads import in_own_loop
from .views import JournalEntry

__all__ = ["DevCluster", "FunctionRun", "NondeterminismError"]

_TIMERS_MAX = 1000
_NO_VERDICTS_MAX = 20


class FunctionRun:
    """A run of a durable function, with its journal in memory. Its steps are executed, and take no virtual time.

    The constructor and each method that changes the run return when the function waits or has ended. After each entry,
    the function is also replayed from its first line. If that goes differently, they raise `NondeterminismError`.

    Attributes:
        status: `waiting`, `completed`, `failed`, `cancelled`, or `paused` if deployed code does not fit the journal.
    """

    def __init__(
        self,
        function: Task[..., Any],
        input: Any = None,
        *,
        calls: Mapping[str, Callable[[Any], Any]] | None = None,
        budget: float | None = None,
        encoder: Encoder = encode_json,
        quick: bool = False,
    ) -> None:
        """Starts the run.

        Args:
            function: A handler that takes a `Flow`.
            input: The inputs of the run.
            calls: A stub for each of the function's calls. It takes the input, and returns the output or raises a
                `TaskError`. A call without a stub never ends.
            budget: The US dollars that the run may spend.
            encoder: As for `Worker`.
            quick: Replays only when the journal has doubled, and at the end. A replay after each entry takes
                quadratic time, which is too long for a thousand entries.
        """
        self._is_quick = quick
        self._encoder = encoder
        self._stubs = dict(calls or {})
        self._input = self._as_json({} if input is None else input)
        # A run keeps its definition when new code is deployed. A handler without one gets its calls from a file.
        fields = getattr(function, "_step_fields", {"calls": self._stubs})
        if unknown := self._stubs.keys() - fields.get("calls", {}).keys():
            raise UsageError(f"the `calls` of {function.name} have no {min(unknown)!r}")
        grace = fields.get("cancelGrace") or 0
        self._grace_ms = grace if isinstance(grace, int) else milliseconds(grace)
        self._journal = MemoryJournal(fields.get("calls", {}))
        self._account = Account(budget)
        self._cleanup_until: int | None = None
        self._ending = Ending()
        self.status: Literal["waiting", "completed", "failed", "cancelled", "paused"] = "waiting"
        self.deploy(function)

    @property
    def elapsed(self) -> timedelta:
        """The virtual time since the start."""
        return timedelta(milliseconds=self._journal.now)

    @property
    def entries(self) -> list[JournalEntry]:
        """The journal since the last restart."""
        return [JournalEntry.parse(entry) for entry in self._journal.entries]

    @property
    def questions(self) -> list[Question]:
        """The open questions, oldest first."""
        return [_question(wait.sent["question"]) for wait in self._journal.open("ask")]

    @property
    def spent_usd(self) -> float:
        """The sum of the function's charges."""
        return self._account.spent_usd

    def result(self) -> Any:
        """Skips from timer to timer until the function ends. Returns its output as JSON, or raises its error."""
        for _ in range(_TIMERS_MAX):
            if self.status != "waiting" or not self._skip_to_next_timer(None):
                break
        if self.status == "waiting":
            keys = ", ".join(wait.sent["key"] for wait in self._journal.waits.values())
            raise AssertionError(f"the function does not end: after {self.elapsed}, it waits for {keys}")
        if error := self._ending.error:
            raise error.uncaught if isinstance(error, RecordedError) else error
        return self._ending.value

    def advance(self, duration: Duration) -> None:
        """Lets virtual time pass. The function continues at each timer on the way."""
        until = self._journal.now + milliseconds(duration)
        while self.status == "waiting" and self._skip_to_next_timer(until):
            pass
        self._journal.now = until

    def signal(self, name: str, data: Any = None) -> None:
        """Sends a signal, which the function takes now or later."""
        self._require("waiting", "paused")
        self._journal.signal(name, self._as_json(data))
        self._continue()

    def approve(self, comment: str | None = None, *, data: Any = None, by: str = "tester", prompt: str = "") -> None:
        """Answers the oldest open question whose prompt contains `prompt`."""
        self._answer(prompt, present(approved=True, by=by, comment=comment, data=self._as_json(data)))

    def reject(self, comment: str | None = None, *, by: str = "tester", prompt: str = "") -> None:
        """Declines the oldest open question whose prompt contains `prompt`."""
        self._answer(prompt, present(approved=False, by=by, comment=comment))

    def cancel(self, reason: str = "the run was cancelled") -> None:
        """Cancels the run. With a `cancel_grace`, the function may clean up for that long."""
        self._require("waiting", "paused")
        if not self._grace_ms:
            self._end_as_cancelled(reason)
        elif self._journal.stopping is None:
            self.status, self._cleanup_until = "waiting", self._journal.now + self._grace_ms
            self._journal.stop(reason)
            self._continue()

    def retry(self) -> None:
        """Continues a failed or cancelled run, as `orc runs retry` does."""
        self._require("failed", "cancelled")
        self._journal.retry()
        self.status, self._cleanup_until = "waiting", None
        self.deploy(self._function)

    def deploy(self, function: Task[..., Any]) -> None:
        """Replaces the code of the function, and resumes the run if it is paused."""
        if not (isinstance(function, Task) and function._takes_flow):
            raise UsageError(f'{function!r} is not a durable function: mark it with @function("NAME")')
        self._function = function
        self._auditor = Auditor(function, self._input, self._journal, self._encoder, is_quick=self._is_quick)
        self.status = "waiting" if self.status == "paused" else self.status
        self._continue()

    def _require(self, *statuses: str) -> None:
        if self.status not in statuses:
            raise AssertionError(f"the run is {self.status}") from self._ending.error

    def _answer(self, prompt: str, answer: Mapping[str, Any]) -> None:
        self._require("waiting", "paused")
        wait = next((each for each in self._journal.open("ask") if prompt in each.sent["question"]["prompt"]), None)
        if wait is None:
            raise AssertionError(f"no such question is open, only {[each.prompt for each in self.questions]}")
        self._journal.end(wait, {"state": "completed", "value": answer})
        self._continue()

    def _skip_to_next_timer(self, until: int | None) -> bool:
        """Returns whether anything was due by `until`."""
        timer = self._journal.next_timer()
        times = [each for each in (timer and timer.until, self._cleanup_until) if isinstance(each, int)]
        if not times or (until is not None and min(times) > until):
            return False
        if timer is None or min(times) == self._cleanup_until:
            self._journal.now = min(times)
            self._end_as_cancelled(self._journal.stopping or "")
        else:
            self._journal.expire(timer)
            self._continue()
        return True

    def _continue(self) -> None:
        with contextlib.suppress(RuntimeError):
            asyncio.get_running_loop()
            raise UsageError("`FunctionRun` has its own event loop: use it in a test that is no `async def`")
        if self.status == "waiting":
            in_own_loop(self._run_until_idle)

    async def _run_until_idle(self) -> None:
        await self._auditor.check_new_entries()
        while (ending := await self._attempt()) is None:
            stubbed = [wait for wait in self._journal.open("call") if wait.sent["name"] in self._stubs]
            if not stubbed:
                return
            for wait in stubbed:
                self._journal.end(wait, await self._call_stub(wait))
            await self._auditor.check_new_entries()
        await self._end(ending)

    async def _attempt(self) -> Ending | None:
        async def audit() -> None:
            self._auditor.compare_order(host)
            await self._auditor.check_new_entries()

        for _ in range(_NO_VERDICTS_MAX):
            host = MemoryHost(self._function.name, self._encoder, self._journal, self._account, audit)
            try:
                ending = await host.run(self._function, self._input, self._journal.length)
            finally:
                host.threads.close()
            if not (ending and _lacks_verdict(ending.error)):
                break
        return ending

    async def _call_stub(self, wait: Wait) -> Mapping[str, Any]:
        try:
            output = self._stubs[wait.sent["name"]](self._as_json(wait.sent["value"]))
            return {
                "state": "completed",
                "value": self._as_json(await output if inspect.isawaitable(output) else output),
            }
        except TaskError as error:
            return failure(error.code, error.message)

    async def _end(self, ending: Ending) -> None:
        error = ending.error
        if isinstance(error, NondeterminismError):
            raise error
        if isinstance(error, DivergedError):
            self._auditor.check_divergence(error)
            self.status, self._ending = "paused" if self._journal.stopping is None else "cancelled", ending
            return
        self._ending = self._output(ending.value) if error is None else ending
        # A replay does not get as far as these errors.
        is_full = getattr(error, "code", None) == "JOURNAL_FULL"
        is_from_engine = is_full or isinstance(error, MisuseError) or _lacks_verdict(error)
        if self._ending.error is error and not is_from_engine:
            await self._auditor.check_ending(ending)
        self._journal.waits.clear()
        is_stopping = self._journal.stopping is not None
        self.status = "completed" if self._ending.error is None else "cancelled" if is_stopping else "failed"

    def _output(self, value: Any) -> Ending:
        try:
            encoded = json_bytes(value, self._encoder)
        except UsageError as error:
            return Ending(error=TaskError("INVALID_OUTPUT", error.detail, retryable=False))
        if len(encoded) > VALUE_BYTES_MAX:
            detail = f"the result has {len(encoded)} bytes, the limit is {VALUE_BYTES_MAX}"
            return Ending(error=TaskError("INVALID_OUTPUT", detail, retryable=False))
        return Ending(json.loads(encoded))

    def _end_as_cancelled(self, reason: str) -> None:
        self._journal.waits.clear()
        self.status, self._ending = "cancelled", Ending(error=TaskError("CANCELLED", reason, retryable=False))

    def _as_json(self, value: Any) -> Any:
        return json.loads(json_bytes(value, self._encoder))


def _lacks_verdict(error: BaseException | None) -> bool:
    """Whether the task continues with a further attempt, because its error has `wait` or `unfit`."""
    return isinstance(error, TaskError) and not isinstance(error, DivergedError) and any(no_verdict(error).values())


def _question(fields: Mapping[str, Any]) -> Question:
    plain = {name: value for name, value in fields.items() if name not in ("selfApproval", "timeout")}
    timeout = timedelta(milliseconds=fields["timeout"]) if "timeout" in fields else None
    return Question(**plain, self_approval=fields["selfApproval"], timeout=timeout)
