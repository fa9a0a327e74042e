"""Durable functions against real nodes."""

import asyncio
import contextlib
import json
import os
import sys
import threading
import time
from dataclasses import dataclass

import pytest
from real_node import PATIENCE, until
from worker_process import Ledger, WorkerProcess, script_worker

from orc import (
    Flow,
    FlowCancelledError,
    NotCompletedError,
    OrchestratorSync,
    Question,
    StepError,
    TaskError,
    Worker,
    function,
    task,
)
from orc._worker import channel, journals


async def same(value=None):
    return value


def read_journal(orc, run, after=0):
    """A list has only the live tasks of runs."""
    task_id = until(lambda: list(orc.tasks.list(run_id=run.id)))[0].id
    return orc.request("GET", f"/tasks/{task_id}/journal", query={"after": after})["entries"]


def journal(orc, run):
    return [f"{entry['key']} {entry['state']}" for entry in read_journal(orc, run)]


def await_parking(orc, run, key):
    until(lambda: f"{key} waiting" in journal(orc, run) and run.get().steps[0].raw["component"] is None)


async def note(line):
    Ledger().add(line)
    return line


async def hang_once(line):
    """The test kills the worker during the first execution."""
    await note(line)
    if Ledger().lines.count(line) == 1:
        await asyncio.Event().wait()
    return line


@function("every_member", calls={"echo": {"action": "every_member", "with": {"echo": "${{ call.text }}"}}})
async def every_member(input: dict, flow: Flow):
    if "echo" in input:
        return {"echoed": await flow.step("note", note, input["echo"])}
    if "results" not in input:
        await flow.spend(0.25)
        results = [await flow.step("plain", hang_once, "plain")]
        try:
            await flow.step("pay", hang_once, "pay", effects=True)
        except StepError as error:
            results.append(error.code)
        results += await flow.map("items", "ab", lambda branch, item: branch.step("note", note, item), limit=1)
        won = await flow.race("race", lambda each: each.sleep("long", "30d"), lambda each: each.signal("go"))
        await flow.restart({"results": [*results, won.position, won.value.data]})
    await flow.spend(0.5)
    _, missed, called = await flow.all(
        "waits",
        lambda branch: branch.sleep("nap", "10ms"),
        lambda branch: branch.signal("never", timeout="10ms"),
        lambda branch: branch.call("echo", {"text": "called"}),
    )
    return {"results": [*input["results"], missed, called, (await flow.ask(Question("Which?"))).comment]}


def test_each_member_survives_kills_of_the_worker(orc, node, tmp_path):
    ledger = Ledger(tmp_path / "ledger")
    with WorkerProcess(sys.modules[__name__], "every_member", [node.url], ledger) as worker:
        run = orc.runs.start(every_member.definition)
        for line in ("plain", "pay"):
            until(lambda: line in ledger.lines)  # noqa: B023
            worker.kill_and_restart()
        await_parking(orc, run, "race#0/1/go#0")
        worker.kill_and_restart()
        run.signal("go", 7)
        approval = until(lambda: [each for each in orc.approvals.list() if each.run_id == run.id])[0]
        worker.kill_and_restart()
        orc.approvals.approve(approval.id, comment="this")
        results = ["plain", "OUTCOME_UNKNOWN", "a", "b", 1, 7, None, {"echoed": "called"}, "this"]
        assert run.result(PATIENCE) == {"results": results}
    assert ledger.lines == ["plain", "plain", "pay", "a", "b", "called"]
    assert run.get().raw["costUsd"] == 0.75


@pytest.mark.parametrize("cluster", ["node", "secured"])
def test_a_function_calls_a_script_and_a_workflow_and_a_cancel_reaches_them(request, cluster, name, tmp_path):
    node, cleaned = request.getfixturevalue(cluster), []
    as_worker = node.settings | ({"token": node.create_token(name, "worker")} if cluster == "secured" else {})
    env = {"FILE": "${{ call.file }}"}
    calls = {
        "greet": {"run": 'echo "text=Hello, $WHO" >>"$ORC_OUTPUT"', "env": {"WHO": "${{ call.who }}"}},
        "fail": {"run": "exit 3", "retry": {"limit": 1}},
        "stored": {"workflow": f"{name}-child", "inputs": {"number": "${{ call.number }}"}},
        "hang": {"run": 'echo $$ >"$FILE"; exec sleep 600', "env": env},
    }

    @function(name, calls=calls)
    async def caller(input: dict, flow: Flow):
        if "file" not in input:
            greeted = await flow.call("greet", {"who": "Ada"})
            with pytest.raises(StepError) as failed:
                await flow.call("fail")
            await flow.spend(0.5)
            return {"all": [greeted["text"], failed.value.key, await flow.call("stored", {"number": 20})]}
        try:
            await flow.all(
                "both", lambda each: each.call("hang", input), lambda each: each.call("stored", {"number": 0})
            )
        except FlowCancelledError:
            await flow.step("clean", cleaned.append, "cleaned")
            raise

    waits = {"id": "wait", "if": "inputs.number == 0", "wait": "1h"}
    child = {"name": f"{name}-child", "steps": [waits], "outputs": {"double": "inputs.number * 2"}}
    with OrchestratorSync(**node.settings) as orc, Worker([caller], **as_worker), script_worker(as_worker, tmp_path):
        orc.workflows.apply(child)
        orc.workflows.apply(caller.definition)
        assert orc.run(name).result(PATIENCE) == {"all": ["Hello, Ada", "fail#0", {"double": 40}]}

        run = orc.run(name, file=str(file := tmp_path / "pid"))
        script = int(until(lambda: file.exists() and file.read_text()))
        children = [orc.runs.handle(entry["runId"]) for entry in read_journal(orc, run)]
        assert orc.runs.check_replay([caller]) == []
        run.cancel()
        assert (run.wait(PATIENCE).status, cleaned) == ("cancelled", ["cleaned"])
        assert [each.get().status for each in children] == ["cancelled"] * 2
        with pytest.raises(ProcessLookupError):
            os.kill(script, 0)


def test_waiting_functions_hold_no_slot_and_a_loser_returns_its_signal(orc, name):
    async def loser(flow):
        await flow.signal("kept")
        await flow.signal("never")

    @function(name)
    async def waits(_, flow):
        await flow.race("race", loser, lambda each: each.signal("go"))
        return {"kept": (await flow.signal("kept")).data}

    with Worker([waits], slots=1):
        runs = [orc.runs.start(waits.definition) for _ in range(3)]
        for number, run in enumerate(runs):
            run.signal("kept", number)
            await_parking(orc, run, "race#0/0/never#0")
        for run in runs:
            run.signal("go")
        assert [run.result(PATIENCE)["kept"] for run in runs] == [0, 1, 2]


def test_a_timer_wins_against_a_step_that_blocks(orc, name):
    released = threading.Event()

    @function(name)
    async def limited(_, flow):
        return await flow.race(
            "limit", lambda each: each.step("slow", released.wait), lambda each: each.sleep("t", 0.2)
        )

    with Worker([limited]):
        try:
            assert orc.runs.start(limited.definition).result(PATIENCE)["position"] == 1
        finally:
            released.set()


def test_each_entry_renews_the_timeout(orc, name):
    reached = threading.Event()

    @function(name, timeout="3s", retries=0)
    async def steady(_, flow):
        for _ in range(7):
            await flow.step("work", asyncio.sleep, 0.5)
        reached.set()
        await flow.step("stuck", asyncio.Event().wait)

    with Worker([steady]):
        run = orc.runs.start(steady.definition)
        with pytest.raises(NotCompletedError, match="TASK_TIMEOUT"):
            run.result(PATIENCE)
    assert reached.is_set()


def test_a_task_without_a_run_keeps_its_steps_across_attempts_but_cannot_wait(orc, name):
    executed = []

    @task(name)
    async def handler(_, flow: Flow):
        await flow.step("once", executed.append, 1)
        if flow.context.attempt == 1:
            raise RuntimeError("outside a step")
        await flow.sleep("nap", 1)

    with Worker([handler]), pytest.raises(NotCompletedError, match=r"NO_RUN.*nap#0"):
        orc.tasks.schedule(handler).result(PATIENCE)
    assert executed == [1]


def test_a_retry_of_the_run_repeats_only_the_failed_step(secured, name):
    executed = []

    def work(line):
        executed.append(line)
        if executed == ["first", "flaky"]:
            raise TaskError("FLAKY", "not now", retryable=False)

    @function(name)
    async def retried(_, flow):
        reference = await flow.step("store", flow.context.store, "large")
        for line in ("first", "flaky"):
            await flow.step("work", work, line)
        return {"fetched": await flow.step("fetch", flow.context.fetch, reference)}

    as_worker = secured.settings | {"token": secured.create_token(name, "worker")}
    with Worker([retried], **as_worker), OrchestratorSync(**secured.settings) as orc:
        run = orc.runs.start(retried.definition)
        assert (run.wait(PATIENCE).error.code, run.get().steps[0].attempts) == ("FLAKY", 1)
        assert run.retry().result(PATIENCE) == {"fetched": "large"}
    assert executed == ["first", "flaky", "flaky"]


def test_a_charge_beyond_the_budget_fails_the_function(orc, name):
    @function(name, workflow={"budget": {"run": 1}})
    async def spender(_, flow):
        while True:
            await flow.spend(0.4)

    with Worker([spender]):
        ended = orc.runs.start(spender.definition).wait(PATIENCE)
    assert (ended.error.code, ended.raw["costUsd"]) == ("BUDGET_EXCEEDED", 1.2)


def version(name, amount, executed, step="charge"):
    @function(name)
    async def pay(_, flow):
        await flow.step(step, executed.append, 1 / amount, effects=True)
        await flow.signal("go")

    return pay


def test_the_check_finds_the_runs_that_changed_code_would_pause(orc, node, connect, name):
    executed, client = [], connect(node.url)
    old, new, broken = (version(name, amount, executed) for amount in (1, 2, 0))
    with Worker([old]):
        run = orc.runs.start(old.definition)
        await_parking(orc, run, "go#0")
    assert client.runs.check_replay([old, task("plain")(same)]) == []
    found = [
        (each.run_id, each.key, each.reason) for code in (new, broken) for each in client.runs.check_replay([code])
    ]
    assert found == [
        (run.id, "charge#0", "charge#0 was recorded with other arguments"),
        (run.id, None, "the code raises ZeroDivisionError: division by zero"),
    ]
    [renamed] = client.runs.check_replay([version(name, 1, executed, "bill")])
    assert renamed.reason == "charge#0 has had its effects and is not reached, so the new bill#0 might repeat them"
    with Worker([new]):
        run.signal("go")
        until(lambda: run.get().status == "paused")
    assert [each.key for each in client.runs.check_replay([new])] == ["charge#0"]
    with Worker([old]):
        run.resume()
        run.result(PATIENCE)
    assert executed == [1]


def test_a_long_function_stays_in_its_worker_until_that_drains(orc, name, monkeypatch):
    monkeypatch.setattr(journals, "LINGER_PER_ENTRY", PATIENCE)
    monkeypatch.setattr(journals, "LINGER_MAX", PATIENCE)
    executions = []

    @function(name)
    async def long(_, flow):
        executions.append(1)
        await flow.map("many", range(1100), lambda branch, number: branch.step("same", same, number))
        await flow.signal("first")
        reached.set()
        return {"last": (await flow.signal("second")).data}

    reached = threading.Event()
    with Worker([long], drain_timeout=PATIENCE / 3):
        run = orc.runs.start(long.definition)
        until(lambda: read_journal(orc, run, 1100))
        run.signal("first")
        assert reached.wait(PATIENCE)
    assert executions == [1]
    with Worker([long]):
        run.signal("second", 2)
        assert run.result(PATIENCE) == {"last": 2}


def test_lost_answers_repeat_no_step_and_no_entry(orc, name, monkeypatch):
    call, executed, counts = channel._Line.call, [], []

    async def lose_every_other_answer(line, *arguments):
        answer = await call(line, *arguments)
        counts.append(1)
        if len(counts) % 2:
            line.abort()
            raise line.failure
        return answer

    @function(name)
    async def steps(_, flow):
        for number in range(3):
            await flow.step("work", executed.append, number, effects=True)
        return {"id": flow.context.task_id}

    monkeypatch.setattr(channel._Line, "call", lose_every_other_answer)
    with Worker([steps]):
        task_id = orc.runs.start(steps.definition).result(PATIENCE)["id"]
    assert (executed, orc.request("GET", f"/tasks/{task_id}/journal")["length"]) == ([0, 1, 2], 6)


def test_a_terminated_function_executes_no_further_step(orc, name):
    began, ended, executed = threading.Event(), threading.Event(), []

    def block(flow):
        began.set()
        until(lambda: flow.context.cancelled)

    @function(name)
    async def stubborn(_, flow):
        try:
            with contextlib.suppress(BaseException):
                await flow.step("block", lambda: block(flow))
            await flow.step("next", executed.append, 1)
        finally:
            ended.set()

    with Worker([stubborn]):
        run = orc.runs.start(stubborn.definition)
        assert began.wait(PATIENCE)
        run.terminate()
        assert ended.wait(PATIENCE)
    assert executed == []


def test_a_handler_that_records_nothing_opens_no_channel(orc, name, monkeypatch):
    monkeypatch.delattr(channel, "_Line")

    @function(name)
    async def idle(_, flow):
        return {"ok": True}

    with Worker([idle]):
        assert orc.runs.start(idle.definition).result(PATIENCE) == {"ok": True}


def test_a_deployment_interrupts_no_step_with_effects(orc, name):
    paid, is_replaced = [], threading.Event()

    async def pay(number):
        paid.append(number)
        await asyncio.sleep(0 if is_replaced.is_set() else 0.3)

    @function(name, retries=0)
    async def payroll(_, flow):
        for number in range(30):
            await flow.step("pay", pay, number, effects=True)

    with Worker([payroll], drain_timeout=5):
        run = orc.runs.start(payroll.definition)
        until(lambda: paid)
    is_replaced.set()
    with Worker([payroll]):
        run.result(PATIENCE)
    assert paid == list(range(30))


def test_a_function_does_not_wait_for_a_signal_that_cannot_be_sent(orc, name):
    @function(name)
    async def waits(_, flow):
        await flow.signal("s" * 129)

    with Worker([waits]), pytest.raises(NotCompletedError, match="at most 128 bytes"):
        orc.runs.start(waits.definition).result(PATIENCE)


def test_a_paused_function_begins_no_further_step(orc, name):
    paid, is_paused = [], threading.Event()

    def pay(number):
        paid.append(number)
        assert is_paused.wait(PATIENCE)

    @function(name, retries=0)
    async def payroll(_, flow):
        for number in range(3):
            await flow.step("pay", pay, number)

    with Worker([payroll]):
        run = orc.runs.start(payroll.definition)
        until(lambda: paid)
        orc.request("POST", f"/runs/{run.id}/pause")
        is_paused.set()
        until(lambda: run.get().steps[0].raw["component"] is None)
        assert paid == [0]
        orc.request("POST", f"/runs/{run.id}/resume")
        run.result(PATIENCE)
    assert paid == [0, 1, 2]


def test_a_pause_keeps_the_result_of_a_running_step(orc, name):
    begun, is_paused = [], threading.Event()

    def work(seconds):
        begun.append(seconds)
        assert is_paused.wait(PATIENCE)
        time.sleep(seconds)

    async def twice(flow):
        await flow.step("first", work, 0)
        await flow.step("second", same)

    @function(name, retries=0)
    async def both(_, flow):
        await flow.all("both", twice, lambda inner: inner.step("slow", work, 0.5))

    with Worker([both]):
        run = orc.runs.start(both.definition)
        until(lambda: len(begun) == 2)
        orc.request("POST", f"/runs/{run.id}/pause")
        is_paused.set()
        until(lambda: run.get().steps[0].raw["component"] is None)
        assert journal(orc, run) == ["both#0/0/first#0 completed", "both#0/1/slow#0 completed"]


def test_a_function_does_not_restart_with_a_hidden_secret(secured, name):
    @function(name, retries=0)
    async def poll(given, flow):
        if "round" not in given:
            await flow.restart({**given, "round": 2})

    steps = [{"id": "main", "action": name, "with": {"token": "${{ secrets.POLL_TOKEN }}"}}]
    with OrchestratorSync(**secured.settings) as orc, Worker([poll], **secured.settings):
        orc.request("PUT", "/secrets/POLL_TOKEN", body={"value": "a-long-private-value"})
        with pytest.raises(NotCompletedError, match="its input has a secret"):
            orc.runs.start({"name": name, "secrets": ["POLL_TOKEN"], "steps": steps}).result(PATIENCE)


def test_a_secret_as_an_argument_passes_the_check_and_may_be_rotated(secured, name):
    @dataclass
    class Given:
        token: str

    async def send(header):
        return len(header)

    @function(name, retries=0)
    async def notify(given: Given, flow):
        length = await flow.step("send", send, "Bearer " + given.token)
        await flow.signal("go")
        return length

    steps = [{"id": "main", "action": name, "with": {"token": "${{ secrets.NOTIFY_TOKEN }}"}}]
    with OrchestratorSync(**secured.settings) as orc, Worker([notify], **secured.settings):
        orc.request("PUT", "/secrets/NOTIFY_TOKEN", body={"value": 'first-"välue"'})
        run = orc.runs.start({"name": name, "secrets": ["NOTIFY_TOKEN"], "steps": steps})
        await_parking(orc, run, "go#0")
        assert orc.runs.check_replay([notify]) == []
        orc.request("PUT", "/secrets/NOTIFY_TOKEN", body={"value": "the-second-value"})
        run.signal("go")
        run.result(PATIENCE)
        assert run.get().steps[0].output == len('Bearer first-"välue"')


def test_ordinary_text_that_equals_a_secret_does_not_diverge(secured, name):
    def version(count):
        @function(name, retries=0)
        async def deploy(_, flow):
            for target in ("production-eu", "staging-area"):
                await flow.step("deploy", lambda *_: 1, {"count": count, "target": target})
            await flow.signal("go")

        return deploy

    steps = [{"id": "main", "action": name, "with": {"stage": "${{ secrets.STAGE }}"}}]
    with OrchestratorSync(**secured.settings) as orc, Worker([version(1)], **secured.settings):
        orc.request("PUT", "/secrets/STAGE", body={"value": "production"})
        run = orc.runs.start({"name": name, "secrets": ["STAGE"], "steps": steps})
        await_parking(orc, run, "go#0")
        assert orc.runs.check_replay([version(1)]) == []
        assert [found.key for found in orc.runs.check_replay([version(2)])] == ["deploy#0"]
        orc.request("PUT", "/secrets/STAGE", body={"value": "staging-area"})
        run.signal("go")
        run.result(PATIENCE)


def test_a_masked_value_as_an_argument_shows_in_no_digest_and_passes_the_check(orc, node, name, tmp_path):
    login = {"run": 'PIN=pin-$((4700+11)); echo "::add-mask::$PIN"; echo "pin=$PIN" >>"$ORC_OUTPUT"'}

    @function(name, calls={"login": login}, retries=0)
    async def unlock(_, flow):
        length = await flow.step("unlock", len, (await flow.call("login"))["pin"])
        await flow.signal("go")
        return length

    with Worker([unlock]), script_worker(node.settings, tmp_path):
        run = orc.runs.start(unlock.definition)
        await_parking(orc, run, "go#0")
        assert [each["digest"] for each in read_journal(orc, run) if each["key"] == "unlock#0"] == ["***"]
        assert orc.runs.check_replay([unlock]) == []
        run.signal("go")
        assert run.result(PATIENCE) == len("pin-4711")


def test_a_stored_value_survives_an_equal_one_after_a_wait(orc, name):
    @function(name, retries=0)
    async def poll(_, flow):
        first = await flow.step("store", flow.context.store, "same")
        await flow.signal("go")
        await flow.step("store", flow.context.store, "same")
        return await flow.step("fetch", flow.context.fetch, first, retries=0)

    with Worker([poll]):
        run = orc.runs.start(poll.definition)
        await_parking(orc, run, "go#0")
        run.signal("go")
        assert run.result(PATIENCE) == "same"


def test_an_input_that_new_code_cannot_read_pauses_the_run(orc, name):
    @dataclass
    class WithRegion:
        region: str

    @function(name)
    async def old(_, flow):
        return (await flow.signal("go")).data

    @function(name)
    async def new(_: WithRegion, flow):
        return (await flow.signal("go")).data

    with Worker([old]):
        run = orc.runs.start(old.definition)
        await_parking(orc, run, "go#0")
    with Worker([new]):
        run.signal("go", 7)
        assert until(lambda: {run.get().status} & {"paused", "failed"}) == {"paused"}
    with Worker([old]):
        run.resume()
        assert run.result(PATIENCE) == 7


def test_a_result_that_nests_too_deep_fails_only_its_step(orc, name):
    @function(name, retries=0)
    async def parse(_, flow):
        try:
            await flow.step("parse", json.loads, "[" * 100 + "]" * 100)
        except StepError as error:
            return error.code

    with Worker([parse]):
        assert orc.runs.start(parse.definition).result(PATIENCE) == "INVALID_OUTPUT"


def test_a_retry_reads_a_stored_value_after_the_earlier_runs_are_deleted(secured, name):
    errors = [TaskError("DOWN", "not yet", retryable=False) for _ in range(2)]

    async def ship():
        if errors:
            raise errors.pop()

    @function(name, retries=0)
    async def stored(_, flow):
        reference = await flow.step("store", flow.context.store, "large")
        await flow.step("ship", ship)
        await flow.signal("go")
        return await flow.step("fetch", flow.context.fetch, reference, retries=0)

    as_worker = secured.settings | {"token": secured.create_token(name, "worker")}
    with OrchestratorSync(**secured.settings) as orc, Worker([stored], **as_worker):
        run = orc.runs.start(stored.definition)
        for _ in range(2):
            run.wait(PATIENCE)
            earlier, run = run, run.retry()
            earlier.delete()
        run.signal("go")
        assert run.result(PATIENCE) == "large"


def test_a_call_that_a_live_run_lacks_pauses_it(orc, name):
    @function(name)
    async def old(_, flow):
        return (await flow.signal("go")).data

    @function(name, calls={"notify": {"wait": "1ms"}})
    async def new(_, flow):
        await flow.signal("go")
        await flow.call("notify")

    with Worker([old]):
        run = orc.runs.start(old.definition)
        await_parking(orc, run, "go#0")
    with Worker([new]):
        run.signal("go", 7)
        assert until(lambda: {run.get().status} & {"paused", "failed"}) == {"paused"}
    with Worker([old]):
        run.resume()
        assert run.result(PATIENCE) == 7
