"""What the engine assumes about the code of a function, and what happens if each assumption is false."""

import asyncio
import contextlib
import gc
import itertools
import sys
import weakref
from dataclasses import dataclass
from datetime import timedelta
from typing import Union

import pytest
from real_node import PATIENCE
from test_flow import fail, nothing, start, trail

from orc import NotCompletedError, Question, StepError, TaskError, Worker, function
from orc._functions import branch, execution
from orc.testing import FunctionRun, NondeterminismError

# The code is deterministic.


async def other_arguments(flow, count):
    await flow.step("stamp", nothing, next(count))


async def other_key(flow, count):
    await flow.step("tool", nothing, key=f"id{next(count)}")


async def other_order(flow, count):
    for name in ("a", "b") if next(count) == 0 else ("b", "a"):
        await flow.step(name, nothing)


async def other_kind(flow, count):
    await (flow.sleep("work", 1) if next(count) else flow.step("work", nothing))


async def other_result(flow, count):
    await flow.step("work", nothing)
    return next(count)


async def state_from_a_step(flow, _):
    filled = []
    await flow.step("fill", filled.append, 1)
    await flow.step("use", nothing, filled)


async def shared_between_branches(flow, _):
    order = []

    async def work(branch, turns):
        await branch.step("work", asyncio.sleep, turns / 50)
        order.append(turns)

    await flow.map("both", [1, 0], work)
    await flow.step("report", nothing, order)


@pytest.mark.parametrize(
    ("body", "named"),
    [
        (other_arguments, "stamp#0 was recorded with other arguments"),
        (other_key, r"made the call tool\[id0\], and another one did not"),
        (other_order, "called a#0 where another one called b#0"),
        (other_kind, "work#0 was recorded as a step, and is now a sleep"),
        (other_result, r"after work#0, one execution returned \d, and another one returned \d"),
        (state_from_a_step, "use#0 was recorded with other arguments"),
        (shared_between_branches, "report#0 was recorded with other arguments"),
    ],
)
def test_code_that_is_not_deterministic_fails_its_first_test(body, named):
    count = itertools.count()
    with pytest.raises(NondeterminismError, match=named):
        start(lambda flow: body(flow, count))


# The keys of calls do not depend on timing, and each call is awaited to its end.


async def gathers(flow):
    await asyncio.gather(flow.step("a", nothing), flow.step("b", nothing, key="b"))


async def repeats_a_key(flow):
    for _ in range(2):
        await flow.step("a", nothing, key="k")


async def uses_the_outer_flow(flow):
    await flow.all("both", lambda _: flow.step("a", nothing))


async def keeps_an_inner_flow(flow):
    async def leak(inner):
        return inner

    await (await flow.all("one", leak))[0].step("a", nothing)


async def calls_inside_a_step(flow):
    await flow.step("outer", lambda: flow.step("inner", nothing, key="i"), key="o")


async def sets_a_time_limit(flow):
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(flow.step("slow", asyncio.sleep, 60), 0.01)


async def leaves_a_call_behind(flow):
    background = asyncio.ensure_future(flow.step("a", nothing))
    await asyncio.sleep(0)
    return background.done()


async def returns_bytes() -> bytes:
    raise AssertionError("the step must not run")


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (gathers, r"b\[b\] began before a#0 had ended"),
        (repeats_a_key, r"a\[k\] was used before"),
        (uses_the_outer_flow, "a#0 began before both#0 had ended"),
        (keeps_an_inner_flow, "one#0/0/a#0 uses the `Flow` of a branch that has ended"),
        (calls_inside_a_step, r"inner is called inside the step outer\[o\]"),
        (sets_a_time_limit, "the code cancelled slow#0"),
        (leaves_a_call_behind, "the code returned before a#0 had ended"),
        (lambda flow: flow.map("all", {"a", "b"}, nothing), "the items of all are a set"),
        (lambda flow: flow.map("all", [1], nothing, limit=0), "`limit` of all"),
        (lambda flow: flow.all("one", lambda inner: inner.restart()), "cannot restart"),
        (lambda flow: flow.race("empty"), "has no branch"),
        (
            lambda flow: flow.step("a", nothing, object()),
            "INVALID_PAYLOAD: the arguments of a#0: .* object has no JSON form",
        ),
        (lambda flow: flow.step("a", returns_bytes), "the return type of a#0"),
        (lambda flow: flow.step("a", 7), "a#0 needs a function"),
        (lambda flow: flow.step(nothing, nothing), "must be text"),
        (lambda flow: flow.step("a" * 600, nothing), "more than 512 bytes"),
        (lambda flow: flow.call("a", [1]), "INVALID_PAYLOAD: the input of a#0 must be a mapping"),
        (lambda flow: flow.spend(float("nan")), "needs a number of US dollars"),
    ],
)
def test_a_misuse_fails_the_task_and_cannot_be_caught(body, message):
    async def catching(flow):
        with contextlib.suppress(Exception):
            return await body(flow)

    with pytest.raises(TaskError, match=message if message.startswith("INVALID") else f"FLOW_MISUSED: .*{message}"):
        start(catching).result()


def test_calls_with_keys_may_overlap_and_wait_together():
    async def tool(flow, id):
        await flow.step("look", nothing, key=id)
        return (await flow.signal("go", key=id)).data

    run = start(lambda flow: asyncio.gather(tool(flow, "a"), tool(flow, "b")))
    assert trail(run)[2:] == ["go[a] waiting", "go[b] waiting"]
    run.signal("go", 1)
    run.signal("go", 2)
    assert run.result() == [1, 2]


# A step returns its declared type.


def test_a_result_of_another_type_pauses_the_run_and_stays_recorded():
    def wrong() -> int:
        return "seven"

    run = start(lambda flow: flow.step("count", wrong))
    assert (run.status, trail(run)) == ("paused", ["count#0 completed"])
    with pytest.raises(TaskError, match="count#0 has a result that does not fit its return type"):
        run.result()


@dataclass
class Approved:
    reason: str


@dataclass
class Rejected:
    reason: str


@dataclass
class Review:
    verdicts: dict[str, list[Union[Approved, Rejected]]]


def test_a_result_does_not_come_back_as_another_member_of_its_union():
    def judge(verdict) -> Union[Approved, Rejected]:
        return verdict

    def review(verdict) -> Review:
        return Review({"ada": [verdict]})

    assert start(lambda flow: flow.step("a", judge, Approved("fine"))).result() == {"reason": "fine"}
    for work in (judge, review):
        with pytest.raises(StepError, match=r"INVALID_OUTPUT: a#0: .* Rejected would be read as Approved"):
            start(lambda flow, work=work: flow.step("a", work, Rejected("unsafe"))).result()


# The code lets a cancellation of asyncio pass.


async def catches_everything(flow, done):
    try:
        await flow.signal("go")
    except BaseException:
        await flow.step("undo", done.append, "undo")


async def returns_from_the_handler(flow, done):
    with contextlib.suppress(BaseException):
        await flow.signal("go")


async def cleans_up(flow, done):
    try:
        await flow.signal("go")
    finally:
        await flow.step("close", nothing)


async def collects_errors(flow, done):
    await asyncio.gather(flow.signal("go", key="a"), return_exceptions=True)


async def waits_in_a_shield(flow, done):
    await asyncio.shield(flow.signal("go"))


@pytest.mark.parametrize(
    "body", [catches_everything, returns_from_the_handler, cleans_up, collects_errors, waits_in_a_shield]
)
def test_no_code_can_turn_a_wait_into_a_step_or_a_result(body):
    done = []
    run = start(lambda flow: body(flow, done))
    assert (run.status, [entry.state for entry in run.entries]) == ("waiting", ["waiting"])
    run.signal("go")
    assert (run.status, done) == ("completed", [])


def test_a_loop_that_catches_each_cancellation_blocks_nothing(monkeypatch, caplog):
    monkeypatch.setattr(branch, "STOPPED_CALLS_MAX", 5)
    monkeypatch.setattr(execution, "UNWINDING_MAX", 0.01)

    async def stubborn(flow):
        while "stays in memory" not in caplog.text:
            with contextlib.suppress(asyncio.CancelledError):
                return await flow.signal("go")

    assert start(stubborn).status == "waiting"
    assert "catches `asyncio.CancelledError` in a loop" in caplog.text


def test_a_loser_that_swallows_its_cancellation_records_nothing():
    async def swallow():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

    async def body(flow):
        await flow.race("race", lambda loser: loser.step("late", swallow), lambda winner: winner.step("quick", nothing))
        await flow.step("next", asyncio.sleep, 0.01)

    assert trail(start(body)) == ["race#0/1/quick#0 completed", "race#0 completed", "next#0 completed"]


def test_a_parked_function_keeps_no_memory():
    class Large:
        pass

    held = []

    async def body(flow):
        held.append(weakref.ref(large := Large()))
        await flow.all("both", lambda inner: inner.signal("go"), lambda inner: inner.sleep("nap", "1d"))
        return large

    run = start(body)
    gc.collect()
    assert (run.status, {each() for each in held}) == ("waiting", {None})


# All waiting goes through the flow.


def test_a_branch_that_awaits_something_unrecorded_keeps_the_function_from_parking():
    async def dawdle(flow):
        await asyncio.sleep(0.01)
        await flow.step("late", nothing)

    run = start(lambda flow: flow.all("both", lambda inner: inner.signal("go"), dawdle))
    assert trail(run) == ["both#0/0/go#0 waiting", "both#0/1/late#0 completed"]


def test_a_loser_that_awaits_something_unrecorded_does_not_delay_its_race():
    run = start(lambda flow: flow.race("race", lambda _: asyncio.Event().wait(), lambda inner: inner.step("a", int)))
    assert run.result() == {"position": 1, "value": 0}


# Errors reach the top as they were raised.


def test_a_wrapped_failure_still_ends_the_task_with_its_code():
    async def wraps(flow):
        try:
            await flow.step("work", fail, retries=0)
        except StepError as error:
            raise RuntimeError("the tool failed") from error

    with pytest.raises(StepError, match="BROKEN: work#0"):
        start(wraps).result()


class EmptyReportError(Exception):
    def __len__(self):
        return 0


def raise_empty():
    raise EmptyReportError


async def raises_empty(_):
    raise_empty()


@pytest.mark.parametrize(
    "body",
    [raises_empty, lambda flow: flow.all("one", raises_empty), lambda flow: flow.step("a", raise_empty, retries=0)],
    ids=["function", "branch", "step"],
)
def test_an_exception_that_is_false_is_no_success(body):
    assert start(body).status == "failed"


# The code may change the values that it gets.


def test_a_retry_that_scouts_does_not_change_the_input_or_a_result_twice():
    errors = [TaskError("BROKEN", "once")]

    def pay():
        if errors:
            raise errors.pop()

    @function("tested")
    async def tested(input, flow):
        input["log"].append("begun")
        (numbers := await flow.step("list", lambda: [1])).append(2)
        await flow.map("each", range(3), lambda inner, _: inner.step("pay", pay, effects=True), limit=1)
        return [input["log"], numbers]

    run = FunctionRun(tested, {"log": []})
    run.retry()
    assert run.result() == [["begun"], [1, 2]]


# A result can be recorded.


@pytest.mark.parametrize("result", [object(), "x" * 300_000], ids=["object", "large"])
def test_a_retry_does_not_repeat_effects_whose_result_was_not_recorded(result):
    payments = []

    def pay():
        payments.append(1)
        return result

    @function("tested")
    async def tested(_, flow):
        await flow.step("pay", pay, effects=True)

    run = FunctionRun(tested)
    run.retry()
    with pytest.raises(StepError, match="pay#0, because it has had its effects"):
        run.result()
    assert payments == [1]


# Only a crash interrupts a step with effects.


def busy_once():
    errors = [TaskError("BUSY", "later", wait="time")]

    async def busy():
        await asyncio.sleep(0.02)
        if errors:
            raise errors.pop()

    return busy


async def unfit() -> int:
    await asyncio.sleep(0.02)
    return "seven"


@pytest.mark.parametrize(("other", "status"), [(busy_once(), "completed"), (unfit, "paused")])
def test_a_pause_in_one_branch_does_not_interrupt_the_effects_of_another(other, status):
    def pay(flow):
        return flow.step("pay", asyncio.sleep, 0.2, effects=True)

    run = start(lambda flow: flow.all("both", pay, lambda inner: inner.step("other", other)), quick=True)
    assert (run.status, "both#0/0/pay#0 completed" in trail(run)) == (status, True)


@pytest.mark.parametrize("is_in_branch", [False, True])
def test_a_failure_does_not_interrupt_the_effects_of_an_overlapping_call(is_in_branch):
    async def both(flow):
        has_begun = asyncio.Event()

        async def pay():
            has_begun.set()
            await asyncio.sleep(0.2)

        async def look():
            await has_begun.wait()
            fail()

        paid, looked = flow.step("pay", pay, key="a", effects=True), flow.step("look", look, key="b", retries=0)
        await asyncio.gather(paid, looked, flow.signal("never", key="c"))

    run = start(lambda flow: flow.all("one", both) if is_in_branch else both(flow), quick=True)
    assert run.status == "failed"
    assert any(line.endswith("pay[a] completed") for line in trail(run))


def test_a_step_cannot_park_its_function_for_a_question(orc, name):
    @function(name)
    async def asks(_, flow):
        await flow.step("tool", lambda: flow.context.ask(Question("May I?")))

    with Worker([asks]), pytest.raises(NotCompletedError, match=r"use `flow\.ask`"):
        orc.runs.start(asks.definition).result(PATIENCE)


# A step fails with an `Exception`.


def test_a_step_that_exits_fails_like_any_other():
    run = start(lambda flow: asyncio.gather(flow.step("main", sys.exit, 3, key="a")))
    with pytest.raises(StepError, match="SystemExit: 3"):
        run.result()


# A deadline lies ahead.


@pytest.mark.parametrize("left", [-0.5, timedelta(days=-1)])
def test_a_wait_whose_deadline_has_passed_ends_at_once(left):
    async def late(flow):
        await flow.sleep("nap", left)
        return [await flow.signal("go", timeout=left), (await flow.ask(Question("Go?", timeout=left))).timed_out]

    assert start(late).result() == [None, True]


# Only the engine cancels a step.


@pytest.mark.skipif(sys.version_info < (3, 11), reason="older versions cannot tell which task was cancelled")
def test_a_step_that_awaits_a_cancelled_task_fails_like_any_other():
    async def abandon():
        inner = asyncio.ensure_future(asyncio.sleep(60))
        inner.cancel()
        await inner

    async def body(flow):
        try:
            await flow.step("abandon", abandon)
        except StepError as error:
            return error.message

    assert "awaited a task or future that was cancelled" in start(body).result()
