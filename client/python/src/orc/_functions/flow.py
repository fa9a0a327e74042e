"""The object through which a durable function records its steps and waits."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar, overload

from .._values import Duration, milliseconds, present, seconds
from .._worker.context import Context
from .._worker.questions import Question, question_fields
from ..views import QuestionAnswer
from . import forks
from .branch import Branch, Fields
from .entries import Entry
from .spending import spend
from .steps import Step, run_step, running_step

if TYPE_CHECKING:
    from typing_extensions import TypeVarTuple, Unpack

    Args = TypeVarTuple("Args")
A = TypeVar("A")
B = TypeVar("B")
C = TypeVar("C")
T = TypeVar("T")

RETRIES_DEFAULT = 2
USD_MAX = 1_000_000


@dataclass(frozen=True)
class Signal:
    """A signal that has arrived. It is true even if its `data` is `None`."""

    data: Any


@dataclass(frozen=True)
class Winner(Generic[T]):
    """The branch that has won a race: its `position` from 0, and the `value` that it has returned."""

    position: int
    value: T


class Flow:
    """The second argument of a durable function. Each branch gets its own.

    After a wait or an interruption, the function starts again from its first line, and recorded calls return their
    results at once. So the code between the calls must be deterministic: read clocks, random numbers and other systems
    in steps.

    A call is identified by its name, and by how often its branch has used that name. A `key` replaces the count. Calls
    of one branch may overlap, as in `asyncio.gather`, only if each has a `key`.

    A recorded failure is raised as a `StepError`.
    """

    def __init__(self, branch: Branch) -> None:
        self._branch = branch

    @property
    def context(self) -> Context:
        """The attempt. Its values differ between executions, so use them inside steps."""
        return self._branch.execution.host.context

    @overload
    async def step(
        self,
        name: str,
        function: Callable[[Unpack[Args]], Awaitable[T]],
        /,
        *arguments: Unpack[Args],
        key: str | None = None,
        effects: bool = False,
        retries: int | None = None,
        retry_delay: Duration = 1,
    ) -> T: ...
    @overload
    async def step(
        self,
        name: str,
        function: Callable[[Unpack[Args]], T],
        /,
        *arguments: Unpack[Args],
        key: str | None = None,
        effects: bool = False,
        retries: int | None = None,
        retry_delay: Duration = 1,
    ) -> T: ...
    async def step(
        self,
        name: str,
        function: Callable[[Unpack[Args]], Any],
        /,
        *arguments: Unpack[Args],
        key: str | None = None,
        effects: bool = False,
        retries: int | None = None,
        retry_delay: Duration = 1,
    ) -> Any:
        """Calls a function, and records its result or its last error.

        Args:
            name: The name of the step.
            function: An `async def` runs in the event loop, and any other function in a thread. Its result is recorded
                as JSON, and converted to its return type.
            arguments: Values with a JSON form. If a replay passes others, the run pauses.
            key: Replaces the count of the name.
            effects: After an interruption, the step fails with `OUTCOME_UNKNOWN` in place of running again.
            retries: How many attempts may follow the first, in this process. Default: 2, and 0 with `effects`.
            retry_delay: The first pause between attempts. It doubles up to a minute.
        """
        if retries is None:
            retries = 0 if effects else RETRIES_DEFAULT
        elif not (type(retries) is int and retries >= 0):
            await self._branch.refuse(f"`retries` of the step {name} must be an integer from 0, not {retries!r}")
        step = Step(function, arguments, effects, retries, seconds(retry_delay))
        return await self._call(name, key, lambda full_key: run_step(self._branch, full_key, step))

    @overload
    async def all(
        self,
        name: str,
        a: Callable[[Flow], Awaitable[A]],
        b: Callable[[Flow], Awaitable[B]],
        /,
        *,
        key: str | None = None,
    ) -> tuple[A, B]: ...
    @overload
    async def all(
        self,
        name: str,
        a: Callable[[Flow], Awaitable[A]],
        b: Callable[[Flow], Awaitable[B]],
        c: Callable[[Flow], Awaitable[C]],
        /,
        *,
        key: str | None = None,
    ) -> tuple[A, B, C]: ...
    @overload
    async def all(
        self,
        name: str,
        a: Callable[[Flow], Awaitable[T]],
        b: Callable[[Flow], Awaitable[T]],
        c: Callable[[Flow], Awaitable[T]],
        d: Callable[[Flow], Awaitable[T]],
        /,
        *branches: Callable[[Flow], Awaitable[T]],
        key: str | None = None,
    ) -> tuple[T, ...]: ...
    async def all(
        self, name: str, /, *branches: Callable[[Flow], Awaitable[Any]], key: str | None = None
    ) -> tuple[Any, ...]:
        """Runs branches at once, and returns their results. When all have ended, it raises the first one's error."""
        return tuple(await self.map(name, branches, lambda flow, code: code(flow), key=key))

    async def map(
        self,
        name: str,
        items: Iterable[A],
        branch: Callable[[Flow, A], Awaitable[T]],
        /,
        *,
        limit: int | None = None,
        key: str | None = None,
    ) -> list[T]:
        """Like `all`, with one branch for each item. At most `limit` branches run or wait at a time."""
        if limit is not None and not (type(limit) is int and limit > 0):
            await self._branch.refuse(f"`limit` of {name} must be an integer from 1, not {limit!r}")
        if isinstance(items, (set, frozenset)):
            await self._branch.refuse(f"the items of {name} are a set, whose order can change: sort them")
        codes = [partial(_run_branch, branch, (item,)) for item in items]
        return await self._call(name, key, lambda full_key: forks.join(self._branch, full_key, codes, limit))

    async def race(self, name: str, /, *branches: Callable[[Flow], Awaitable[T]], key: str | None = None) -> Winner[T]:
        """Runs branches until one returns or raises, and stops the others. Signals that they took are kept."""
        codes = [partial(_run_branch, branch, ()) for branch in branches]
        return Winner(*await self._call(name, key, lambda full_key: forks.race(self._branch, full_key, codes)))

    async def sleep(self, name: str, duration: Duration, *, key: str | None = None) -> None:
        """Waits without a slot."""
        fields = {"state": "waiting", "duration": milliseconds(_not_negative(duration))}
        await self._call(name, key, lambda full_key: self._record(full_key, "sleep", "", fields))

    @overload
    async def signal(self, name: str, *, timeout: None = None, key: str | None = None) -> Signal: ...
    @overload
    async def signal(self, name: str, *, timeout: Duration | None, key: str | None = None) -> Signal | None: ...
    async def signal(self, name: str, *, timeout: Duration | None = None, key: str | None = None) -> Signal | None:
        """Takes the run's oldest signal with this name, or waits for one. After `timeout`, it returns `None`."""
        fields = present(state="waiting", name=name, duration=milliseconds(_not_negative(timeout)))
        entry = await self._call(name, key, lambda full_key: self._record(full_key, "signal", "", fields))
        if entry["state"] == "timedOut" and timeout is None:
            await self._branch.diverge(entry["key"], "has timed out, but now has no time limit")
        return None if entry["state"] == "timedOut" else Signal(entry.get("value"))

    async def call(self, name: str, input: Any = None, *, key: str | None = None) -> Any:
        """Runs a step of the function's `calls` as a child run, and returns its output. It reads `input` as `call`."""

        async def work(full_key: str) -> Entry:
            fields = {"state": "waiting", "name": name, "value": await self._branch.encode_object(full_key, input)}
            digest = await self._branch.digest(full_key, {} if input is None else input)
            return await self._record(full_key, "call", digest, fields)

        return (await self._call(name, key, work)).get("value")

    async def ask(self, question: Question, *, key: str | None = None) -> QuestionAnswer:
        """Waits for a person's answer. A rejection and a timeout are answers that are not `approved`."""

        async def work(full_key: str) -> Entry:
            content = question_fields(replace(question, timeout=_not_negative(question.timeout)))
            fields = {"state": "waiting", "question": await self._branch.encode_object(full_key, content)}
            return await self._record(full_key, "ask", await self._branch.digest(full_key, content), fields)

        return QuestionAnswer.parse((await self._call("ask", key, work))["value"])

    async def spend(self, usd: float, *, key: str | None = None) -> None:
        """Charges the run's budgets once. If one is then used up, it raises a `StepError` with `BUDGET_EXCEEDED`."""
        if not (isinstance(usd, (int, float)) and 0 <= usd <= USD_MAX):
            await self._branch.refuse(f"`spend` needs a number of US dollars from 0 to {USD_MAX}, not {usd!r}")
        await self._refuse_inside_step("spend")
        await spend(self._branch, float(usd), key)

    async def restart(self, input: Any = None) -> NoReturn:
        """Begins the function again with this input and an empty journal. The run keeps its id and its signals."""

        async def work(full_key: str) -> Entry:
            fields = {"state": "completed", "value": await self._branch.encode_object(full_key, input)}
            return await self._record(full_key, "restart", "", fields)

        if self._branch.path:
            await self._branch.raise_if_stopped()
            await self._branch.refuse(f"the branch {self._branch.path} cannot restart the function: return first")
        await self._call("restart", None, work)
        raise AssertionError("a restart ends the execution, or fails")

    async def _call(self, name: str, key: str | None, work: Callable[[str], Awaitable[T]]) -> T:
        await self._refuse_inside_step(name)
        return await self._branch.call(name, key, work)

    async def _refuse_inside_step(self, name: str) -> None:
        if (step := running_step.get()) and step[0] is self._branch.execution:
            await self._branch.refuse(f"{name} is called inside the step {step[1]}, which a replay skips: move it out")

    def _record(self, key: str, kind: str, digest: str, fields: Fields) -> Awaitable[Entry]:
        return self._branch.replay(key, kind, digest, lambda head: self._branch.write({**head, **fields}))


def _not_negative(duration: Duration | None) -> Duration | None:
    """The time until a deadline is negative if the function continues after it."""
    number = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return 0 if isinstance(number, (int, float)) and number < 0 else duration


def _run_branch(code: Callable[..., Awaitable[Any]], arguments: tuple[Any, ...], branch: Branch) -> Awaitable[Any]:
    return code(Flow(branch), *arguments)
