"""The members of `Flow`, and the test kit that runs them."""

import asyncio
import pickle
import threading
from dataclasses import dataclass
from datetime import date, timedelta

import pytest
from mock_http import problem
from pydantic import BaseModel
from real_node import PATIENCE

from orc import (
    Context,
    Flow,
    FlowCancelledError,
    OrcError,
    Question,
    Signal,
    StepError,
    TaskError,
    UsageError,
    Winner,
    Worker,
    encode_json,
    function,
    task,
)
from orc._functions.entries import digest
from orc._testing import memory
from orc._testing.host import MemoryHost
from orc.testing import FunctionRun


def start(body, input=None, *, calls=None, budget=None, quick=False, **options):
    """Runs `body(flow)` as a function."""

    @function("tested", calls={name: {"run": "true"} for name in calls or ()}, **options)
    async def tested(_, flow):
        return await body(flow)

    return FunctionRun(tested, input, calls=calls, budget=budget, quick=quick)


def trail(run):
    return [f"{entry.key} {entry.state}" for entry in run.entries]


def fail(code="BROKEN", **options):
    raise TaskError(code, "it broke", **options)


async def nothing(*_):
    pass


@dataclass
class Invoice:
    due: date
    lines: tuple[int, ...]


class Tagged(BaseModel):
    groups: list[set[int]]


def test_a_function_is_a_workflow_of_one_step():
    options = {"calls": {"fix": {"run": "x"}}, "timeout": "1m", "retries": 1, "step": {"labels": {"gpu": "true"}}}
    marked = function("repair", **options, workflow={"budget": {"run": 5}})(echo)
    fields = {"action": "repair", "timeout": 60_000, "retry": {"limit": 2}, "cancelGrace": 30_000}
    fields |= {"calls": {"fix": {"run": "x"}}, "labels": {"gpu": "true"}}
    step = {"id": "main", "with": "${{ inputs }}", **fields}
    assert marked.definition == {"name": "repair", "budget": {"run": 5}, "steps": [step]}
    assert marked.step("first", {"a": 1}) == {"id": "first", "config": {"a": 1}, **fields}
    assert pickle.loads(pickle.dumps(marked)).definition == marked.definition


async def echo(payload, flow: Flow):
    return await flow.step("echo", lambda value: value, payload)


def test_a_task_and_a_method_can_take_a_flow():
    class Service:
        @function("method")
        async def method(self, payload: dict, flow):
            return await echo(payload, flow)

    @task("text")
    async def annotated_as_text(payload, flow: "Flow"):
        return await echo(payload, flow)

    for handler in (task("echo")(echo), annotated_as_text, Service().method):
        assert FunctionRun(handler, {"a": 1}).result() == {"a": 1}
        Worker(tasks=[handler])


def test_a_handler_that_names_its_context_flow_still_gets_a_context():
    with pytest.raises(UsageError, match="not a durable function"):
        FunctionRun(task("old")(lambda payload, flow: None))


@pytest.mark.parametrize("decorator", [task, function])
def test_a_plain_def_cannot_take_a_flow(decorator):
    def blocking(payload, flow: Flow): ...

    with pytest.raises(TypeError, match="must be an `async def`: put code that blocks into its steps"):
        decorator("blocking")(blocking)


def test_the_first_execution_gets_results_after_json_and_in_their_declared_types():
    def typed() -> Invoice:
        return Invoice(date(2030, 1, 2), (1, 2))

    seen = []

    async def body(flow):
        seen.append([await flow.step("typed", typed), await flow.step("plain", lambda: {1: typed()})])

    start(body).result()
    assert len(seen) > 1
    assert all(each == [typed(), {"1": {"due": "2030-01-02", "lines": [1, 2]}}] for each in seen)


def test_keys_count_each_name_in_each_branch():
    async def body(flow):
        await flow.step("a/b#[%]", nothing)
        await flow.step("mail", nothing)
        await flow.sleep("mail", 1)
        await flow.step("tool", nothing, key="c/7")
        await flow.map("fixes", "xy", lambda branch, _: branch.step("mail", nothing))

    run = start(body)
    run.result()
    keys = ["a%2Fb%23%5B%25%5D#0", "mail#0", "mail#1", "mail#1", "tool[c%2F7]", "fixes#0/0/mail#0", "fixes#0/1/mail#0"]
    assert [entry.key for entry in run.entries] == keys


def test_a_digest_ignores_the_order_of_keys_and_sets():
    first, second = {0, 8}, {8, 0}
    assert list(first) != list(second)
    forms = [
        [each, Tagged(groups=[each]), dict.fromkeys(each), {**dict.fromkeys(each), "a": 1}] for each in (first, second)
    ]
    assert [digest(each, encode_json) for each in forms[0]] == [digest(each, encode_json) for each in forms[1]]
    assert digest([0, 8], encode_json) != digest([8, 0], encode_json)


@pytest.mark.parametrize(
    ("raised", "options", "code", "attempt_count"),
    [
        (ValueError("no"), {}, "HANDLER_ERROR", 3),
        (TaskError("BUSY", "no"), {"retries": 4}, "BUSY", 5),
        (TaskError("FINAL", "no", retryable=False), {}, "FINAL", 1),
        (TaskError("BUSY", "no"), {"effects": True}, "BUSY", 1),
    ],
)
def test_a_step_records_its_last_error(raised, options, code, attempt_count):
    attempts = []

    async def broken():
        attempts.append(1)
        raise raised

    run = start(lambda flow: flow.step("work", broken, **options))
    with pytest.raises(StepError) as failed:
        run.result()
    assert (failed.value.code, failed.value.key, len(attempts), run.status) == (code, "work#0", attempt_count, "failed")


def test_a_step_whose_service_is_busy_is_not_recorded():
    errors = [TaskError("BUSY", "later", wait="time")] * 5

    async def busy():
        if errors:
            raise errors.pop()

    assert trail(start(lambda flow: flow.step("work", busy))) == ["work#0 completed"]


@pytest.mark.parametrize(
    ("value", "code"), [(object(), "INVALID_OUTPUT"), ("x" * (2 << 20), "RESULT_TOO_LARGE")], ids=["object", "large"]
)
def test_a_result_that_cannot_be_recorded_fails_its_step(value, code):
    with pytest.raises(StepError, match=f"{code}: work#0: "):
        start(lambda flow: flow.step("work", lambda: value)).result()


def test_large_results_of_parallel_steps_are_split_into_writes():
    async def large():
        return "x" * 250_000

    async def body(flow):
        return sum(map(len, await flow.map("all", range(6), lambda branch, _: branch.step("large", large))))

    assert start(body).result() == 1_500_000


def test_blocking_steps_run_in_threads_beside_the_loop():
    meeting = threading.Barrier(8)

    async def body(flow):
        return sorted(await flow.map("meet", range(8), lambda branch, _: branch.step("block", meeting.wait, PATIENCE)))

    assert start(body).result() == list(range(8))


def test_a_fork_waits_for_all_branches_and_raises_the_error_of_the_first():
    async def late(flow):
        await flow.sleep("pause", "1h")
        await flow.step("work", fail, "FIRST")

    run = start(lambda flow: flow.all("both", late, lambda branch: branch.step("work", fail, "SECOND")))
    with pytest.raises(StepError, match="FIRST: both#0/0/work#0"):
        run.result()


def test_a_map_has_at_most_its_limit_of_branches():
    run = start(lambda flow: flow.map("naps", range(5), lambda branch, _: branch.sleep("nap", "1h"), limit=2))
    assert (run.result(), run.elapsed) == ([None] * 5, timedelta(hours=3))
    assert start(lambda flow: flow.map("none", [], nothing)).result() == []


def test_a_fan_out_beyond_one_write_and_beyond_the_open_waits(monkeypatch):
    monkeypatch.setattr(memory, "WAITS_MAX", 299)
    run = start(lambda flow: flow.map("all", range(300), lambda one, _: one.call("go")), calls={"go": str}, quick=True)
    with pytest.raises(StepError, match="LIMIT_EXCEEDED: all#0/299/go#0"):
        run.result()


def test_a_signal_without_data_differs_from_a_timeout():
    async def body(flow):
        return [await flow.signal("go", timeout="1d") == each for each in (Signal(None), None)]

    run = start(body)
    run.signal("go")
    assert (run.result(), run.elapsed) == ([True, True], timedelta(days=1))


def test_the_earliest_result_wins_a_race_that_a_replay_finds_ended_twice():
    begun = []

    async def slow(flow):
        await flow.signal("slow")
        await flow.step("never", begun.append, 1)

    async def nested(flow):
        return await flow.all("deep", lambda outer: outer.all("deeper", lambda inner: inner.signal("first")))

    async def body(flow):
        await flow.sleep("pause", 1)
        winner = await flow.race("race", slow, lambda branch: branch.signal("second"), nested)
        return [winner.position, (await flow.signal("second")).data, (await flow.signal("slow")).data]

    run = start(body)
    for number, name in enumerate(["slow", "first", "second", "second"]):
        run.signal(name, number)
    assert (run.result(), begun) == ([2, 2, 0], [])


def test_a_race_stops_a_step_and_never_replays_a_loser():
    entered = []

    async def loser(flow):
        entered.append(len(entered))
        await flow.step("endless", asyncio.Event().wait)

    async def body(flow):
        winner = await flow.race("race", loser, lambda branch: branch.step("quick", lambda: 7))
        await flow.signal("go")
        return winner == Winner(1, 7)

    run = start(body)
    entered.clear()
    run.signal("go")
    assert run.result()
    # Only the kit's replays of the journal before the race's entry could enter it, and they are over.
    assert entered == []


def test_the_unsent_entries_of_a_loser_are_discarded(monkeypatch):
    write, events = MemoryHost.write, {}

    async def held_write(host, *arguments):
        await events.setdefault("lost", asyncio.Event()).wait()
        return await write(host, *arguments)

    async def loser(flow):
        try:
            await flow.signal("go")
        finally:
            events.setdefault("lost", asyncio.Event()).set()

    async def late_race(flow):
        await asyncio.sleep(0.01)
        await flow.race("race", loser, lambda _: asyncio.sleep(0.01))

    monkeypatch.setattr(MemoryHost, "write", held_write)
    run = start(lambda flow: flow.all("both", lambda branch: branch.step("first", nothing), late_race))
    assert trail(run) == ["both#0/0/first#0 completed", "both#0/1/race#0 completed"]


def test_questions_and_calls():
    async def body(flow):
        answers = [await flow.ask(Question(prompt, timeout="2h")) for prompt in ("One?", "Two?", "Three?")]
        return [(each.approved, each.timed_out) for each in answers], await flow.call("add", {"a": 1})

    run = start(body, calls={"add": lambda call: call["a"] + 1})
    assert [(each.prompt, each.timeout) for each in run.questions] == [("One?", timedelta(hours=2))]
    run.approve("yes")
    run.reject(prompt="Two")
    assert run.result() == [[[True, False], [False, False], [False, True]], 2]
    with pytest.raises(TaskError, match="JOURNAL_DIVERGED: other#0 is not in the `calls`"):
        start(lambda flow: flow.call("other")).result()


def test_a_restart_empties_the_journal_and_keeps_the_signals():
    @function("count")
    async def count(input: dict, flow):
        if (amount := (await flow.signal("add")).data) is None:
            return input["sum"]
        await flow.sleep("pause", 1)
        await flow.restart({"sum": input["sum"] + amount})

    run = FunctionRun(count, {"sum": 0})
    for amount in (1, 2, 3, None):
        run.signal("add", amount)
    assert (run.result(), trail(run)) == (6, ["restart#0 completed", "add#0 waiting", "add#0 completed"])


def test_parallel_charges_count_once_each_and_end_at_the_budget():
    async def body(flow):
        await flow.map("charges", [0.1, 0.2], lambda branch, usd: branch.spend(usd))
        await flow.sleep("pause", 1)
        await flow.spend(0.7)

    run = start(body, budget=1)
    with pytest.raises(StepError, match="BUDGET_EXCEEDED"):
        run.result()
    run.retry()
    assert (run.spent_usd, run.status) == (1, "failed")


def test_a_cancel_is_raised_once_in_each_branch_and_lets_it_clean_up():
    async def guarded(flow, name):
        try:
            await flow.sleep("pause", "1h")
        finally:
            await flow.step("undo", nothing, name)

    async def body(flow):
        try:
            await flow.map("both", "ab", guarded, limit=1)
        except FlowCancelledError:
            await flow.sleep("cool", "10s")
            raise

    run = start(body)
    run.cancel("enough")
    with pytest.raises(FlowCancelledError, match="enough"):
        run.result()
    first = ["both#0/0/pause#0 waiting", "both#0/0/pause#0 cancelled", "both#0/0/undo#0 completed"]
    rest = ["both#0/1/pause#0 cancelled", "both#0/1/undo#0 completed", "cool#0 waiting", "cool#0 completed"]
    assert (trail(run), run.status) == (first + rest, "cancelled")


@pytest.mark.parametrize(("grace", "seconds"), [("30s", 30), (None, 0)])
def test_a_cleanup_ends_with_its_grace(grace, seconds):
    async def body(flow):
        try:
            await flow.signal("go")
        except FlowCancelledError:
            await flow.sleep("long", "1h")

    run = start(body, cancel_grace=grace)
    run.cancel()
    with pytest.raises(TaskError, match="CANCELLED"):
        run.result()
    assert run.elapsed.total_seconds() == seconds


def test_a_retry_repeats_only_the_failures_that_were_not_handled():
    broken, executed = {"handled", "final"}, []

    async def work(name):
        executed.append(name)
        if name in broken:
            fail(retryable=False)

    async def handling(flow):
        try:
            await flow.step("work", work, "handled")
        except StepError:
            await flow.step("work", work, "undo")

    run = start(lambda flow: flow.all("both", lambda branch: branch.step("work", work, "final"), handling))
    broken.clear()
    run.retry()
    assert (run.status, executed) == ("completed", ["final", "handled", "undo", "final"])


def test_changed_code_pauses_the_run_until_fitting_code_is_deployed():
    def version(*amounts):
        async def body(_, flow):
            try:
                for name, amount in amounts:
                    await flow.step(name, nothing, amount)
            except BaseException:
                return "caught"
            return (await flow.signal("go")).data

        return function("pay")(body)

    run = FunctionRun(version(("charge", 1), ("removed", 1)))
    run.deploy(version(("charge", 2)))
    assert run.status == "paused"
    with pytest.raises(TaskError, match="JOURNAL_DIVERGED: charge#0 was recorded with other arguments"):
        run.result()
    run.signal("go", "done")
    run.deploy(version(("added", 1), ("charge", 1)))
    assert run.result() == "done"


def test_the_kit_has_the_limits_of_a_run(monkeypatch):
    run = start(lambda flow: flow.signal("other"))
    for _ in range(100):
        run.signal("unread")
    with pytest.raises(OrcError, match="LIMIT_EXCEEDED"):
        run.signal("unread")
    with pytest.raises(AssertionError, match="it waits for other#0"):
        run.result()

    async def endless(flow):
        while True:
            await flow.step("work", nothing)

    monkeypatch.setattr(memory, "ENTRIES_MAX", 3)
    with pytest.raises(TaskError, match=r"JOURNAL_FULL: .* work#3"):
        start(endless).result()


def test_a_flow_has_the_context_of_its_attempt():
    async def body(flow):
        return isinstance(flow.context, Context) and flow.context.action

    assert start(body).result() == "tested"


def test_the_kit_stores_large_values_without_a_cluster(mock, monkeypatch):
    monkeypatch.setenv("ORC_ADDR", (node := mock(problem(404, "NOT_FOUND"))).url)

    async def body(flow):
        reference = await flow.step("store", lambda: flow.context.store("x" * 300_000), retries=0)
        await flow.sleep("nap", "1d")
        return await flow.step("count", lambda given: len(flow.context.fetch_sync(given)), reference)

    assert (start(body).result(), node.requests) == (300_000, [])
