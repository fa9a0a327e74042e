"""A worker reports each attempt's result, keeps its attempts alive, and stops them on request."""

import time

import pytest

from nodes import Cluster
from worker import COMPLETED_ONCE, SLOTS, Task

HEARTBEAT_INTERVAL_MS = 2000


def run_of(worker, action, payload):
    step = {"id": "only", "action": action, "with": payload, "labels": worker.labels, "retry": {"limit": 1}}
    return {"name": worker.id, "inputs": {"text": {"type": "string", "default": ""}}, "steps": [step]}


def test_a_run_passes_its_input_to_a_handler(scenario, single):
    worker, client = scenario.worker(single), scenario.connect(single.urls)
    worker.await_status("connected")
    single.call("PUT", f"/workflows/{worker.id}", run_of(worker, "echo", {"said": "${{ inputs.text }}"}))
    run_id = client.call("start", workflow=worker.id, inputs={"text": "hello"})
    assert client.call("waitRun", id=run_id) == "completed"
    assert single.call("GET", f"/runs/{run_id}/steps/only")["output"] == {"said": "hello"}


def test_a_handlers_error_keeps_its_code_and_decides_on_retries(scenario, single):
    worker, client = scenario.worker(single), scenario.connect(single.urls)
    for retryable, attempts in [(False, 1), (True, 3)]:
        failure = {"code": "NO_ROWS", "message": "the table is empty", "retryable": retryable}
        task = worker.run("fail", failure, retry={"limit": 3, "delay": 1})
        assert (task["error"]["code"], task["error"]["message"]) == ("NO_ROWS", "the table is empty")
        assert task["attempts"] == attempts
        assert client.call("waitTask", id=task["id"]) == "failed"


def test_an_output_keeps_its_content_or_is_refused(scenario, single):
    worker = scenario.worker(single)
    assert worker.run("unique", ["CVE-1", "CVE-1"])["output"] == ["CVE-1"]
    assert worker.schedule("nan", None, retry={"limit": 2}).outcome() == ("failed", "INVALID_OUTPUT", 1)


def test_a_crash_of_a_handler_fails_only_its_attempt(scenario, single):
    worker = scenario.worker(single)
    held = worker.hold()
    task = worker.run("crash", None, retry={"limit": 2, "delay": 1})
    assert (task["status"], task["attempts"]) == ("failed", 2)
    held.release()
    assert held.outcome() == COMPLETED_ONCE


def test_a_busy_handler_blocks_neither_tasks_nor_messages(scenario, single):
    worker, client = scenario.worker(single), scenario.connect(single.urls)
    worker.hold()
    assert worker.run("echo", 7)["output"] == 7
    assert client.call("send", component=worker.id, type="echo", payload={"n": 7}) == {"n": 7}
    assert client.error_of("send", component=worker.id, type="unknown", payload=None)["code"] == "NO_HANDLER"


@pytest.fixture
def impatient(tmp_path):
    settings = {"cluster.components.heartbeatInterval": f"{HEARTBEAT_INTERVAL_MS}ms"}
    with Cluster(tmp_path, settings=settings) as cluster:
        yield cluster


def test_heartbeats_keep_the_session_and_the_attempt_of_a_busy_handler(scenario, impatient):
    """The first task has no heartbeats of its own, which would also keep the session alive."""
    limit_ms = 2 * HEARTBEAT_INTERVAL_MS
    worker = scenario.worker(impatient)
    for fields in [{}, {"heartbeatTimeout": limit_ms}]:
        held = worker.hold(**fields)
        time.sleep(1.5 * limit_ms / 1000)  # the limit must pass without any effect
        held.release()
        assert held.outcome() == COMPLETED_ONCE
    assert len(worker.events("component.connected")) == 1


def test_short_blocking_handlers_do_not_add_up_to_a_lost_session(scenario, impatient):
    count, block_ms = 16, HEARTBEAT_INTERVAL_MS // 5
    worker = scenario.worker(impatient, slots=count)
    worker.await_status("connected")
    task = {"name": "block", "action": "block", "payload": block_ms, "labels": worker.labels}
    for created in impatient.call("POST", "/tasks", [task] * count)["tasks"]:
        assert Task(impatient, created["taskId"]).outcome() == ("completed", block_ms, 1)
    assert len(worker.events("component.connected")) == 1


def test_a_handler_that_sends_no_heartbeats_is_stopped(scenario, single):
    worker = scenario.worker(single)
    worker.await_status("connected")
    payload = {"until": str(scenario.folder / "never"), "silent": True}
    task = worker.schedule("hold", payload, heartbeatTimeout=2000)
    worker.expect("started", task.id)
    worker.expect("cancelled", task.id)
    assert task.outcome()[1] == "HEARTBEAT_TIMEOUT"


def test_cancelling_a_task_stops_its_handler(scenario, single):
    worker, client = scenario.worker(single), scenario.connect(single.urls)
    kept, cancelled = worker.hold(), worker.hold()
    client.call("cancelTask", id=cancelled.id)
    worker.expect("cancelled", cancelled.id)
    assert client.call("waitTask", id=cancelled.id) == "cancelled"
    assert worker.run("echo", "the slot is free")["status"] == "completed"
    kept.release()
    assert kept.outcome() == COMPLETED_ONCE


def test_cancelling_a_run_stops_its_handler(scenario, single):
    worker, client = scenario.worker(single), scenario.connect(single.urls)
    worker.await_status("connected")
    run_id = client.call("start", workflow=run_of(worker, "hold", {"until": str(scenario.folder / "never")}), inputs={})
    task_id = worker.read()["started"]
    client.call("cancelRun", id=run_id)
    worker.expect("cancelled", task_id)
    assert client.call("waitRun", id=run_id) == "cancelled"


def test_a_handler_is_stopped_at_the_time_limit_of_its_attempt(scenario, single):
    worker = scenario.worker(single)
    held = worker.hold(timeout=2000)
    worker.expect("cancelled", held.id)
    assert held.outcome()[1] == "TASK_TIMEOUT"


def test_stuck_handlers_do_not_stop_later_tasks(scenario, single):
    worker = scenario.worker(single)
    assert worker.run("hang", None, timeout=500, retry={"limit": SLOTS, "delay": 1})["attempts"] == SLOTS
    assert worker.schedule("echo", 7, timeout=20_000).outcome() == ("completed", 7, 1)


def test_a_cancel_during_an_outage_stops_the_handler_afterwards(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    worker = scenario.worker(single, [proxy.url])
    held = worker.hold()
    proxy.point_to(None)
    single.call("POST", f"/tasks/{held.id}/cancel", {})
    proxy.point_to(single.nodes[0])
    worker.expect("cancelled", held.id)
    assert held.outcome()[0] == "cancelled"


def test_a_result_that_is_lost_on_its_way_is_sent_again(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    held = scenario.worker(single, [proxy.url]).hold()
    proxy.lose_next_result()
    held.release()
    assert held.outcome() == COMPLETED_ONCE
    assert proxy.fault_count == 1


def test_a_result_from_an_outage_is_sent_to_the_next_node(scenario, trio):
    proxy = scenario.proxy(trio.nodes[0])
    held = scenario.worker(trio, [proxy.url]).hold()
    proxy.point_to(None)
    held.release()
    proxy.point_to(trio.nodes[1])
    assert held.outcome() == COMPLETED_ONCE


def test_a_worker_gives_up_when_another_takes_its_id(scenario, single):
    old = scenario.worker(single)
    old.await_status("connected")
    new = scenario.worker(single)
    assert old.exit_code() == 1
    assert new.run("echo", 7)["output"] == 7
