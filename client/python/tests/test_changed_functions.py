"""Changed code repeats no effect and loses no signal, and unchanged code never diverges."""

import asyncio
import contextlib
from functools import partial

import pytest
from test_flow import fail, nothing

from orc import Flow, FlowCancelledError, StepError, TaskError, function
from orc._functions import branch
from orc._functions.replay import Replay
from orc._testing.host import Account, MemoryHost
from orc._testing.memory import MemoryJournal
from orc._values import encode_json
from orc._worker.context import Context
from orc.testing import FunctionRun, NondeterminismError


@pytest.fixture(autouse=True)
def little_patience(monkeypatch):
    monkeypatch.setattr(branch, "DOUBT_INTERVAL", 0.002)
    monkeypatch.setattr(branch, "DOUBT_LOOKS_MAX", 10)


def version(program, done, fork=None):
    """A word is a call: `pay!` has effects, `go?` is a signal, `nap~` a sleep, `child>` a call, `pay!a` has a key.

    `check*` fails, and is caught. `flaky` fails the first time. A tuple is a fork with its kind, and then a program for
    each branch.
    """

    def flaky():
        done.append("flaky")
        return done.count("flaky") > 1 or fail(retryable=False)

    async def call(flow, word):
        name, mark, key = word.partition(next((each for each in word if each in "!?~>*"), " "))
        if word == "restart":
            await flow.restart()
        elif word == "flaky":
            await flow.step(name, flaky)
        elif mark == "?":
            await flow.signal(name, key=key or None)
        elif mark == "~":
            await flow.sleep(name, "1h")
        elif mark == "*":
            with contextlib.suppress(StepError):
                await flow.step(name, partial(fail, retryable=False), key=key or None)
        elif mark == ">":
            await flow.call(name)
        else:
            await flow.step(name, partial(done.append, word), effects=bool(mark), key=key or None)

    async def run(flow, program):
        if isinstance(program, str):
            for word in program.split():
                await call(flow, word)
        elif isinstance(program, list):
            for part in program:
                await run(flow, part)
        elif program[0] == "gather":
            await asyncio.gather(*(run(flow, each) for each in program[1:]))
        elif program[0].startswith("race"):
            key = program[0].partition(":")[2] or None
            await flow.race("race", *(partial(run, program=each) for each in program[1:]), key=key)
        else:
            await flow.map(fork or program[0], program[1:], run, limit=1 if program[0] == "queue" else None)

    return function_of(partial(run, program=program))


def function_of(body):
    @function("tested", calls={"child": {"run": "true"}})
    async def tested(_, flow: Flow):
        return await body(flow)

    return tested


def checked(run, new):
    """The error of the check before a deployment."""
    check = Replay(Context({"taskId": "task"}), encode_json, run._journal.entries, [], 0)
    ending = asyncio.run(check.replay(new, {}))
    return ending and ending.error


@pytest.mark.parametrize(
    ("old", "new", "keys"),
    [
        ("pay! ship! end?", "bill! ship! end?", "pay#0 bill#0"),
        ("pay! end?", [("all", "pay!"), "end?"], "pay#0 all#0/0/pay#0"),
        ([("all", "pay!"), "end?"], "pay! end?", "all#0/0/pay#0 pay#0"),
        ([("all", "pay!"), "end?"], [("both", "pay!"), "end?"], "all#0/0/pay#0 both#0/0/pay#0"),
        ([("all", "pay!"), "end?"], "all! end?", "all#0/0/pay#0 all#0"),
        (("all", "pay!", "end?"), ("all", "", "pay! end?"), "all#0/0/pay#0 all#0/1/pay#0"),
        ("pay! log end?", ["log", ("all", "pay!"), "end?"], "pay#0 all#0/0/pay#0"),
        ("child> end?", [("all", "child>"), "end?"], "child#0 all#0/0/child#0"),
        ("pay! end?", "pay!a end?", "pay#0 pay[a]"),
        ("pay!a end?", "pay!b end?", "pay[a] pay[b]"),
        (("all", "pay!", "end?"), ("all", "", "bill! end?"), "all#0/0/pay#0 all#0/1/bill#0"),
        (("all", "pay!a", "end?"), ("all", "", "bill!a end?"), "all#0/0/pay[a] all#0/1/bill[a]"),
        (("queue", "", "pay! end?"), ("queue", "pay!", "end?"), "queue#0/1/pay#0 queue#0/0/pay#0"),
        (("queue", "", "end?"), ("queue", "end?", ""), "queue#0/1/end#0 queue#0/0/end#0"),
        (("gather", "pay!a end?a", "check*b"), ("gather", "check*b", "bill!a end?a"), "pay[a] bill[a]"),
        (("gather", "look!b log!b", "pay!a end?a"), ("gather", "look!b log!b", "bill!a end?a"), "pay[a] bill[a]"),
        ("end?", ("race", "stop?", "end?"), "end#0 race#0/1/end#0"),
        (("race", "end?", "stop?"), "end?", "race#0/0/end#0 end#0"),
        (("race", "end?", "stop?"), ("race", "other?", "end?"), "race#0/0/end#0 race#0/1/end#0"),
        (("all", "end?", "nap~"), ("all", "nap~", "end?"), "all#0/0/end#0 all#0/1/end#0"),
        (("all", "log", "end?"), ("all", "log end?", "nap~"), "all#0/1/end#0 all#0/0/end#0"),
        (("all", "", "nap~", "end?"), ("all", "end?", "nap~"), "all#0/2/end#0 all#0/0/end#0"),
        ("end?a", "end?b", "end[a] end[b]"),
        ([("race", "log", "nap~"), "end?"], [("race", "nap~", "log"), "end?"], "race#0 race#0/0/nap#0"),
        ([("race:x", "log", "nap~"), "end?"], [("race:x", "nap~", "log"), "end?"], "race[x] race[x]/0/nap#0"),
        (
            [("race", "pay! nap~", "log log"), "end?"],
            [("race", "log log", "pay! nap~"), "end?"],
            "race#0/0/pay#0 race#0/1/pay#0",
        ),
        ([("all", "pay!", "log log log"), "end?"], [("all", "", "log log log"), "bill! end?"], "all#0/0/pay#0 bill#0"),
        (("all", "pay!a look!b", "end?"), ("all", "look!b", "bill!a end?"), "all#0/0/pay[a] all#0/1/bill[a]"),
    ],
)
def test_a_changed_key_pauses_the_run_before_it_writes_and_a_rollback_continues(old, new, keys):
    done = []
    run = FunctionRun(version(old, done), calls={"child": nothing})
    before, (old_key, new_key) = (run.entries, list(done)), keys.split()
    error = checked(run, version(new, done))
    assert (error.key, f" {new_key}" in error.reason) == (old_key, True)
    run.deploy(version(new, done))
    assert (run.status, run.entries, done) == ("paused", *before)
    with pytest.raises(TaskError) as raised:
        run.result()
    assert str(raised.value) == str(error)
    run.signal("end")
    run.deploy(version(old, done))
    run.result()
    assert done == before[1]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("pay! end?", "end? ship!", "pay! ship!"),
        ("pay! end?", "check pay! end? ship!", "pay! check ship!"),
        ("pay!a end?a", "end?a ship!a", "pay!a ship!a"),
        (("all", "pay! end?", "pay! nap~"), ("all", "end? ship!", "nap~"), "pay! pay! ship!"),
        (("all", "end?", "nap~"), ("all", "check end?", "nap~"), "check"),
        (("all", "pay!a", "end?"), ("all", "", "end? ship!b"), "pay!a ship!b"),
        ([("all", "pay! log", "log"), "end?"], [("all", "log", "log"), "end? ship!"], "pay! log log ship!"),
        ([("race", "pay! nap~", "log log"), "end?"], [("race", "", "log log"), "pay! end?"], "pay! log log pay!"),
    ],
)
def test_a_removed_step_that_the_code_has_passed_is_ignored(old, new, expected):
    done = []
    run = FunctionRun(version(old, done))
    assert checked(run, version(new, done)) is None
    run.deploy(version(new, done))
    run.signal("end")
    run.result()
    assert sorted(done) == sorted(expected.split())


def test_added_steps_do_not_hide_a_renamed_one_in_a_later_execution():
    done = []
    run = FunctionRun(version("pay! end?", done))
    run.deploy(version("check nap~ check bill! end?", done))
    run.advance("1h")
    run.deploy(version("check nap~ check bill! end?", done))
    assert (run.status, done) == ("paused", ["pay!", "check", "check"])


def test_a_step_added_behind_a_fork_does_not_hide_an_effect_in_it():
    done = []
    run = FunctionRun(version([("all", "pay!", "log log log"), "end?"], done))
    for _ in range(2):
        run.deploy(version([("all", "", "log log log"), "check bill! end?"], done))
        assert (run.status, done[-1]) == ("paused", "check")


def test_a_retried_winner_may_do_what_a_loser_has_done():
    done = []
    run = FunctionRun(version(("race", "pay! nap~", "log log flaky pay!"), done))
    run.retry()
    assert (run.status, done.count("pay!")) == ("completed", 2)


def test_a_retry_keeps_the_effects_of_a_loser_if_the_winner_has_not_failed():
    done = []
    run = FunctionRun(version([("race", "pay! nap~", "log log"), "flaky"], done))
    run.deploy(version(("race", "log log", "pay! nap~"), done))
    run.retry()
    assert (run.status, done.count("pay!")) == ("paused", 1)


@pytest.mark.parametrize("ending", ["", "restart"])
def test_a_function_does_not_end_with_a_signal_that_it_has_not_had(ending):
    run = FunctionRun(version("item? item? item?", []))
    run.signal("item")
    run.signal("item")
    run.deploy(version(f"item? write {ending}", []))
    with pytest.raises(TaskError, match="item#1 is no longer reached, so its signal would be lost"):
        run.result()


def test_branches_behind_a_lowered_limit_begin_no_work_before_their_turn():
    done, parts = [], ("pay! nap~ mail! end?", "pay! nap~ ship!")
    run = FunctionRun(version(("each", *parts), done))
    run.deploy(version(("queue", *parts), done, fork="each"))
    run.advance("1h")
    assert done == ["pay!", "pay!", "mail!"]
    run.signal("end")
    run.result()
    assert done[3:] == ["ship!"]


def test_a_signal_in_a_branch_that_has_not_begun_is_not_lost():
    parts = ("nap~ paid?", "paid?")
    run = FunctionRun(version(("each", *parts), []))
    run.signal("paid")
    run._journal.expire(run._journal.next_timer())
    # The wait of the first branch is new, and then recorded.
    for _ in range(2):
        assert attempt(version(("queue", *parts), [], fork="each"), run._journal) is None


def test_a_wait_that_has_timed_out_needs_its_time_limit():
    async def body(timeout, flow):
        await flow.signal("go", timeout=timeout)
        await flow.signal("end")

    run = FunctionRun(function_of(partial(body, "1h")))
    run.advance("1h")
    run.deploy(function_of(partial(body, None)))
    assert run.status == "paused"


def start(body, **options):
    return FunctionRun(function_of(body), **options)


def attempt(function, journal):
    """Executes a function without the checks of the kit."""
    host = MemoryHost("tested", encode_json, journal, Account(), partial(asyncio.sleep, 0))
    with contextlib.closing(host.threads):
        return asyncio.run(asyncio.wait_for(host.run(function, {}, journal.length), 10))


def interrupted(body, length, between=lambda: None):
    """Executes a function, and again with the first entries of its journal. Returns the second ending."""
    whole, part = MemoryJournal([]), MemoryJournal([])
    attempt(function_of(body), whole)
    part.entries, part.length = whole.entries[:length], length
    between()
    return attempt(function_of(body), part)


@pytest.mark.parametrize("has_lock", [False, True])
@pytest.mark.parametrize("is_retried", [False, True])
def test_branches_behind_a_limit_keep_their_order_in_replays_and_retries(is_retried, has_lock):
    broken, done, executions, journal = {0} if is_retried else set(), [], [], MemoryJournal([])

    def charge(item):
        return fail(retryable=False) if item in broken else done.append(item)

    async def body(flow):
        order, lock = [], asyncio.Lock()
        executions.append(None)

        async def pay(flow, item):
            async with lock if has_lock else asyncio.Lock():
                if item == 0:
                    await flow.all("look", lambda one: one.step("look", nothing))
                await flow.step("pay", charge, item, effects=True)
                await flow.step("ship", nothing, effects=True)
                order.append(item)

        await flow.map("each", range(3), pay, limit=1)
        await flow.signal("end")
        return order

    if is_retried:
        assert isinstance(attempt(function_of(body), journal).error, StepError)
        broken.clear()
        journal.retry()
    assert attempt(function_of(body), journal) is None
    journal.signal("end", None)
    assert (attempt(function_of(body), journal).value, sorted(done)) == ([0, 1, 2], [0, 1, 2])
    # Only the retry needs an execution that scouts.
    assert len(executions) == (4 if is_retried else 2)


def test_a_retry_pauses_if_it_changes_the_arguments_of_a_later_branch():
    broken, journal = {1}, MemoryJournal([])

    async def body(flow):
        total = 0

        def add(before, item):
            return fail(retryable=False) if item in broken else before + item

        async def pay(flow, item):
            nonlocal total
            total = await flow.step("pay", add, total, item, effects=True)

        await flow.map("each", [1, 2], pay, limit=1)

    attempt(function_of(body), journal)
    broken.clear()
    journal.retry()
    assert "each#0/1/pay#0 was recorded with other arguments" in str(attempt(function_of(body), journal).error)


def test_a_branch_that_never_continues_does_not_keep_a_moved_effect_from_pausing():
    async def body(position, flow):
        async def each(flow, item):
            if item == position:
                await flow.step("pay", nothing, effects=True)
            elif item == 2 and position:
                await asyncio.Event().wait()

        await flow.map("each", range(3), each)

    journal = MemoryJournal([])
    attempt(function_of(partial(body, 0)), journal)
    assert attempt(function_of(partial(body, 1)), journal).error.key == "each#0/0/pay#0"


@pytest.mark.parametrize("takes_first", [False, True])
def test_the_kit_finds_code_that_depends_on_the_order_of_overlapping_calls(takes_first):
    async def body(flow):
        steps = [flow.step("look", asyncio.sleep, 0, key, key=key) for key in "ab"]
        results = [await each for each in asyncio.as_completed(list(map(asyncio.ensure_future, steps)))]
        await flow.signal("end")
        return results[0] if takes_first else sorted(results)

    run = start(body)
    with pytest.raises(NondeterminismError, match=r"use `flow\.race`") if takes_first else contextlib.nullcontext():
        run.signal("end")


def test_a_retry_repeats_a_step_before_the_branches_behind_a_limit():
    broken, done = {0}, []

    async def pay(flow, item):
        await flow.step("pay", lambda: fail(retryable=False) if item in broken else done.append(item), effects=True)

    run = start(lambda flow: flow.map("each", range(3), pay, limit=1))
    broken.clear()
    run.retry()
    assert (run.status, done) == ("completed", [1, 2, 0])


@pytest.mark.parametrize(("has_forks", "has_arguments"), [(True, False), (False, True), (False, False)])
def test_calls_that_get_a_lock_in_another_order_diverge_only_if_they_look_like_a_new_key(has_forks, has_arguments):
    done, order = [], [1, 0]

    async def body(flow):
        lock = asyncio.Lock()

        async def pay(flow, item):
            async with lock:
                key = None if has_forks else str(item)
                work = (done.append, item) if has_arguments else (partial(done.append, item),)
                await flow.step("pay", *work, effects=True, key=key)

        async def late(flow, item):
            await asyncio.sleep(0.005 * order.index(item))
            await pay(flow, item)

        await (flow.map("each", [0, 1], late) if has_forks else asyncio.gather(late(flow, 0), late(flow, 1)))

    def interrupt():
        del done[1:]
        order.reverse()

    error = interrupted(body, 2, interrupt).error
    if has_forks or has_arguments:
        assert (error, done) == (None, [1, 0])
    else:
        assert ("with no lock around these calls" in str(error), done) == (True, [1])


def test_a_failure_may_keep_an_overlapping_call_from_beginning():
    is_first = [True]

    async def pay(flow):
        await asyncio.sleep(0.01)
        await flow.step("pay", nothing, effects=True, key="a")

    async def refuse():
        fail(retryable=False)

    async def body(flow):
        paying = asyncio.ensure_future(pay(flow))
        with contextlib.suppress(StepError):
            await flow.step("check", refuse, key="b")
        # Only a replay is quick enough to stop the payment.
        if is_first:
            await paying
        paying.cancel()
        await flow.step("undo", nothing, effects=True)

    assert interrupted(body, 3, is_first.clear).error is None


@pytest.mark.parametrize("has_own_error", [False, True])
def test_a_retry_says_why_it_keeps_a_failure(has_own_error):
    async def body(flow):
        try:
            await flow.signal("go")
        except FlowCancelledError:
            await flow.step("undo", nothing)
            if not has_own_error:
                raise
        raise TaskError("UNDONE", "all is undone")

    run = start(body)
    run.cancel()
    assert "rerun" not in str(run._ending.error)
    run.retry()
    with pytest.raises(TaskError, match=r"The retry has not repeated go#0, because .* `orc runs rerun`"):
        run.result()


def test_a_retry_repeats_a_race_that_a_cancel_has_decided():
    run = start(lambda flow: flow.race("race", lambda one: one.sleep("nap", "1d"), lambda one: one.signal("go")))
    run.cancel()
    run.retry()
    run.signal("go")
    assert (run.status, run.result()["position"]) == ("completed", 1)


def test_a_retry_has_the_signals_that_were_left():
    run = FunctionRun(version("nap~ go?", []))
    run.signal("go")
    run.cancel()
    run.retry()
    run.result()


def test_a_cancel_loses_no_charge():
    async def body(flow):
        await flow.signal("go")
        await flow.spend(1)
        await flow.sleep("nap", "1d")

    run = start(body)
    run._journal.signal("go", None)
    run.cancel()
    assert (run.status, run.spent_usd) == ("cancelled", 1)


def test_the_kit_replays_after_each_entry_unless_it_is_quick():
    executions = []

    async def body(flow):
        executions.append(None)
        is_odd = len(executions) == 131
        for index in range(140):
            await flow.step("work", asyncio.sleep, 0, is_odd and index == 129)

    with pytest.raises(NondeterminismError, match="work#129"):
        start(body)
    executions.clear()
    assert (start(body, quick=True).status, len(executions)) == ("completed", 10)
