"""One call signals or starts the run of a key, and a person can release a run."""

import asyncio
import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from mock_http import answer, hang_up
from real_node import PATIENCE, until

from orc import OrcError, OrchestratorSync, Worker, task

# `BATCHER_ITEMS=10000 BATCHER_KILLS=5 pytest tests/test_signals.py -k batcher` is the long form.
ITEM_COUNT = int(os.environ.get("BATCHER_ITEMS", "300"))
KILL_COUNT = int(os.environ.get("BATCHER_KILLS", "1"))

ITEMS = (
    "(repeat.index == 0 ? [] : repeat.previous.add.items)"
    " + (steps.next.status == 'completed' ? [steps.next.outputs] : [])"
)
COLLECT = {
    "id": "collect",
    "repeat": {"until": "size(output.add.items) == 10 || size(output.add.items) <= repeat.index"},
    "steps": [
        {"id": "next", "wait": {"signal": "item", "timeout": "1s"}, "continueOnError": True},
        {"id": "add", "action": "echo", "with": {"items": "${{ " + ITEMS + " }}"}},
    ],
}


def test_the_first_signal_starts_a_run_and_the_second_reaches_it(connect, node, name):
    runs = connect(node.url).runs
    workflow = {"name": name, "steps": [{"id": step, "wait": {"signal": "item"}} for step in ("a", "b")]}
    first, second = (runs.signal_or_start(workflow, "item", item, dedupe="key") for item in ({"n": 1}, None))
    assert first.id == second.id
    assert [step.get("output") for step in first.wait(PATIENCE).raw["steps"]] == [{"n": 1}, None]


def test_a_repeated_signal_keeps_its_idempotency_key(connect, mock):
    node = mock(hang_up, answer({"runId": "run_1"}, 201))
    assert connect(node.url).runs.signal_or_start("w", "a/b", 7, dedupe="key", inputs={"n": 1}).id == "run_1"
    first, second = node.headers("idempotency-key")
    assert first == second is not None
    body = {"run": {"workflow": "w", "inputs": {"n": 1}, "dedupe": "key"}, "data": 7}
    assert (node.requests[1].target, json.loads(node.requests[1].body)) == ("/api/v1/signals/a%2Fb", body)


def test_a_full_run_refuses_a_signal(orc, name):
    workflow = {"name": name, "steps": [{"wait": {"signal": "other"}}]}
    for item in range(100):
        orc.runs.signal_or_start(workflow, "item", item, dedupe="key")
    with OrchestratorSync(timeout=1) as impatient, pytest.raises(OrcError, match="LIMIT_EXCEEDED") as raised:
        impatient.runs.signal_or_start(workflow, "item", 100, dedupe="key")
    assert raised.value.executed is False


def test_a_run_without_an_absent_worker_has_nothing_to_release(connect, node, name):
    run = connect(node.url).runs.start({"name": name, "steps": [{"wait": {"signal": "go"}}]})
    with pytest.raises(OrcError, match="nothing to release"):
        run.release()


def test_a_batcher_gets_each_item_once_through_kills_of_the_leader(trio):
    flushed, urls = [], [node.url for node in trio.values()]
    echo = task("echo")(lambda payload: payload)

    @task("flush")
    async def flush(payload):
        await asyncio.sleep(0.05)
        flushed.extend(payload["items"])

    def kill_leader():
        trio[until(lambda: orc.request("GET", "/cluster")["leader"])].restart()

    def is_idle():
        return all(run.ended for run in orc.runs.list(workflow="batcher"))

    kill_at = {ITEM_COUNT * (kill + 1) // (KILL_COUNT + 1) for kill in range(KILL_COUNT)}
    worker = Worker([echo, flush], nodes=urls)
    with OrchestratorSync(urls, timeout=PATIENCE) as orc, worker, ThreadPoolExecutor(1) as pool:
        steps = [COLLECT, flush.step("flush", {"items": "${{ steps.collect.outputs.add.items }}"})]
        orc.workflows.apply({"name": "batcher", "steps": steps})
        kills = []
        for item in range(ITEM_COUNT):
            if item in kill_at:
                kills.append(pool.submit(kill_leader))
            orc.runs.signal_or_start("batcher", "item", item, dedupe="cart")
        for kill in kills:
            kill.result()
        until(is_idle)
        assert {run.status for run in orc.runs.list(workflow="batcher")} == {"completed"}
    assert sorted(flushed) == list(range(ITEM_COUNT))
