"""Every call of both clients, against a real node."""

import asyncio
import json
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from pathlib import Path
from unittest.mock import Mock

import httpx
import pytest
from mock_http import answer
from real_node import PATIENCE, until

from orc import NotCompletedError, OrcError, Orchestrator, Priority, UsageError

WAITS = [{"id": "hold", "wait": {"signal": "go"}}]


@pytest.fixture
def client(connect, node):
    return connect(node.url)


@pytest.mark.parametrize("how", ["retry", "rerun"])
def test_an_old_run_replaces_a_newer_one_only_by_force(client, name, how):
    workflow = {"name": name, "concurrency": {"onConflict": "cancelRunning"}, "steps": WAITS}
    older, newer = client.runs.start(workflow), client.runs.start(workflow)
    with pytest.raises(OrcError, match="CONCURRENCY_CONFLICT"):
        getattr(older, how)()
    getattr(older, how)(force=True).terminate("enough")
    assert newer.wait(PATIENCE).status == "cancelled"


def test_a_run_is_paused_signalled_and_repeated(client, name):
    run = client.runs.start({"name": name, "steps": WAITS}, labels={"test": name}, priority=Priority.HIGH)
    with pytest.raises(OrcError, match="DEADLINE_EXCEEDED"):
        run.wait(timeout=0.01)
    run.pause()
    assert run.get().status == "paused"
    run.resume()
    run.signal("go", {"answer": 42})
    assert run.result(PATIENCE) == {"answer": 42}

    view = client.runs.handle(run.id).get()
    assert (view.priority, view.steps[0].id, view.error) == (Priority.HIGH, "hold", None)
    assert view.ended_at >= view.created_at
    assert [each.id for each in client.runs.list(status=["completed", "failed"], labels={"test": name})] == [run.id]
    again = run.rerun(from_step="hold")
    again.terminate("enough")
    assert again.wait(PATIENCE).status == "cancelled"
    run.delete()
    with pytest.raises(OrcError, match="NOT_FOUND"):
        run.get()


def test_the_events_of_a_run_end_with_the_run(client, name):
    run = client.run({"name": name, "steps": WAITS})
    with run.events() as stream:
        first = next(stream)
        run.cancel("not needed")
        *_, last = stream
    assert (first.type, last.type) == ("workflow.created", "workflow.cancelled")
    assert list(run.events())[-1] == last
    assert list(run.events(since=last.seq)) == []


def test_a_failed_run_has_no_result(client, name):
    run = client.run({"name": name, "steps": [{"id": "gate", "condition": "1 > 2", "onFalse": "fail"}]})
    for attempt in (lambda: run, run.retry):
        with pytest.raises(NotCompletedError) as raised:
            attempt().result(PATIENCE)
        assert (raised.value.code, raised.value.outcome) == ("CONDITION_FALSE", "failed")
    assert raised.value.id != run.id


def test_an_input_may_have_the_name_of_an_option(client, name):
    inputs = {"workflow": 1, "self": 2, "inputs": 3, "priority": 4, "idempotency_key": 5}
    run = client.run({"name": name, "steps": [{"id": "a", "condition": "true"}]}, **inputs)
    assert run.get().inputs == inputs


def test_a_stored_workflow_has_versions(client, name):
    assert client.workflows.apply(f"name: {name}\nsteps: [{{id: a, wait: 1ms}}]", if_version=0).version == 1
    with pytest.raises(OrcError, match="VERSION_CONFLICT"):
        client.workflows.apply({"name": name, "steps": WAITS}, if_version=7)
    assert client.workflows.apply({"name": name, "steps": WAITS}, if_version=1).created
    assert sorted(each.version for each in client.workflows.versions(name)) == [1, 2]
    first, second = (client.runs.start(name, version=1, idempotency_key=name) for _ in range(2))
    assert (first.id, first.wait(PATIENCE).status) == (second.id, "completed")
    client.workflows.pause(name)
    assert [each.paused for each in client.workflows.list() if each.name == name] == [True]
    client.workflows.resume(name)
    assert not client.workflows.get(name).paused
    client.workflows.delete(name)
    assert name not in [each.name for each in client.workflows.list()]


def test_an_invalid_workflow_names_its_mistake(client):
    wrong = {"name": "wrong", "steps": [{"id": "a", "needs": ["nothing"]}]}
    assert not client.workflows.validate(wrong).valid
    with pytest.raises(OrcError, match=r"(?s)VALIDATION_FAILED.*/steps/0"):
        client.workflows.apply(wrong)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_workflow_file_from_windows_is_stored(orc, name, encoding):
    assert orc.workflows.apply(f"name: {name}\r\nsteps: [{{id: a, wait: 1ms}}]\r\n".encode(encoding)).name == name


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        (lambda orc: orc.workflows.apply("flows/train.yaml"), "read_bytes"),
        (lambda orc: orc.workflows.validate(Path("train")), "read_bytes"),
        (lambda orc: orc.tasks.schedule(print), "@task"),
        (lambda orc: list(orc.runs.list(labels={"team": "a,team:b"})), "comma"),
    ],
)
def test_a_wrong_argument_is_explained(orc, mistake, advice):
    with pytest.raises(UsageError, match=advice):
        mistake(orc)


def test_a_task_is_scheduled_changed_and_cancelled(client, name):
    first = client.tasks.schedule(name, run_at=datetime.now(timezone.utc) + timedelta(hours=1), labels={"gpu": "yes"})
    second = client.tasks.schedule(name, [1], name="Second", dependencies=[first.id], run_at="1h", retry_delay=1)
    first.set_priority(Priority.URGENT)
    assert (first.get().status, first.get().priority) == ("blocked", Priority.URGENT)
    assert [each.id for each in client.tasks.list(action=name, labels={"gpu": "yes"})] == [first.id]
    first.cancel()
    with pytest.raises(NotCompletedError, match="DEPENDENCY_FAILED"):
        client.tasks.handle(second.id).result(PATIENCE)


def test_a_task_has_a_rate_limit_and_a_fairness_key(connect, mock, client, name):
    options = {"rate_limit": (10, "1s"), "rate_limit_key": "api", "fairness_key": "tenant", "fairness_weight": 2}
    client.tasks.schedule(name, **options).cancel()
    node = mock(answer(body={"taskId": "task_1"}))
    connect(node.url).tasks.schedule(name, **options)
    sent = json.loads(node.requests[0].body)
    assert sent["rateLimit"] == {"limit": 10, "per": 1000, "key": "api"}
    assert sent["fairness"] == {"key": "tenant", "weight": 2}
    with pytest.raises(UsageError, match="needs a `fairness_key`"):
        client.tasks.schedule(name, fairness_weight=2)


def test_a_list_has_all_its_pages(client, name):
    handles = client.tasks.schedule_many(name, range(201))
    assert sorted(each.id for each in client.tasks.list(action=name)) == sorted(each.id for each in handles)
    assert handles[7].get().payload == 7


def test_many_concurrent_calls_share_few_connections_and_pass_the_waiting_ones(node, name, monkeypatch):
    transports = Mock(wraps=httpx.AsyncHTTPTransport)
    monkeypatch.setattr(httpx, "AsyncHTTPTransport", transports)

    async def main():
        async with Orchestrator(node.url, timeout=PATIENCE) as orc:
            handle = await orc.tasks.schedule(name)
            waits = asyncio.gather(*(handle.wait() for _ in range(40)))
            entries = await asyncio.gather(*(orc.state.set(name, number) for number in range(200)))
            assert transports.call_count <= 40 + 32
            await handle.cancel()
            return {entry.version for entry in entries}, {view.status for view in await waits}

    assert asyncio.run(asyncio.wait_for(main(), PATIENCE)) == (set(range(1, 201)), {"cancelled"})


FORKS = """
import os
from orc import OrchestratorSync

orc = OrchestratorSync()
orc.status()
child = os.fork()
key = f"forked.{os.getpid()}"
assert all(orc.state.set(key, number).key == key for number in range(50))
assert not child or os.wait()[1] == 0
"""


@pytest.mark.usefixtures("orc")
def test_forked_processes_do_not_read_each_others_answers():
    subprocess.run([sys.executable, "-c", FORKS], timeout=PATIENCE, check=True)


def test_a_call_from_a_second_event_loop_is_explained(mock):
    orc = Orchestrator(mock(answer()).url)
    asyncio.run(orc.status())
    with pytest.raises(UsageError, match="another event loop"):
        asyncio.run(orc.status())


def test_a_key_has_versions_and_conditions(client, name):
    key = f"{name}.a/b:c"
    assert client.state.get(key) is None
    assert client.state.set(key, None, if_version=0, ttl="1h").expires_at > datetime.now(timezone.utc)
    for stale in (0, 2):
        with pytest.raises(OrcError, match="STATE_VERSION_CONFLICT"):
            client.state.set(key, "late", if_version=stale)
    client.state.set(key, {"a": 1}, if_version=1)
    client.state.delete(key, if_version=2)
    versions = [(each.value, each.deleted) for each in client.state.versions(key)]
    assert versions == [(None, True), ({"a": 1}, False), (None, False)]
    assert client.state.restore(key, 2).version == 4
    assert client.state.get(key).value == {"a": 1}


def test_a_transaction_writes_everything_or_nothing(client, name):
    a, b = f"{name}.a", f"{name}.b"
    client.state.set(a, 1)
    with pytest.raises(OrcError, match="STATE_VERSION_CONFLICT"):
        client.state.transact(if_versions={a: 0}, set={b: "lost"})
    assert client.state.transact(if_versions={a: 1, b: 0}, set={b: 2}, delete=[a]) == {a: 2, b: 1}
    assert [(each.key, each.value) for each in client.state.list(name)] == [(b, 2)]


def test_a_snapshot_is_compared_and_restored(client, name):
    snapshots = client.state.snapshots
    client.state.set(name, "old")
    created = snapshots.create(name, metadata={"why": "test"})
    client.state.set(name, "new")
    assert snapshots.get(name).metadata == {"why": "test"}
    assert [each.value for each in snapshots.keys(name, name)] == ["old"]
    assert [(each.change, each.after["value"]) for each in snapshots.diff(name)] == [("changed", "new")]
    assert (snapshots.restore(created.id, prefix=name), client.state.get(name).value) == (1, "old")
    snapshots.delete(name)
    assert created.id not in [each.id for each in snapshots.list()]


def test_a_watch_starts_when_its_block_is_entered(client, name):
    client.state.set(name, "before")
    with client.state.watch(name) as changes:
        client.state.set(name, None)
        client.state.delete(name)
        first, second = next(changes), next(changes)
    assert (first.old_value, first.new_value, first.deleted, second.deleted) == ("before", None, False, True)
    with client.state.watch(name, since=first.seq) as changes:
        assert next(changes) == second


def test_a_token_that_is_limited_to_keys_can_watch_them(connect, secured, name):
    admin = connect(**secured.settings)
    token = admin.request("POST", "/access/tokens", {"name": name, "roles": ["viewer"], "keys": [name]})["token"]
    with connect(**{**secured.settings, "token": token}).state.watch(name) as changes:
        admin.state.set(name, 1)
        assert next(changes).new_value == 1


def test_a_token_that_is_limited_to_workflows_can_follow_their_runs(connect, secured, name):
    admin = connect(**secured.settings)
    admin.workflows.apply({"name": name, "steps": WAITS})
    token = admin.request("POST", "/access/tokens", {"name": name, "roles": ["viewer"], "workflows": [name]})["token"]
    with connect(**{**secured.settings, "token": token}).runs.handle(admin.run(name).id).events() as stream:
        assert next(stream).type == "workflow.created"


def test_an_unknown_authority_is_reported_at_once(connect, secured):
    with pytest.raises(OrcError, match="ORC_CA") as raised:
        connect(secured.url).status()
    assert not raised.value.retryable


def test_a_posted_event_is_streamed_and_listed(client, name):
    client.events.post(f"{name}.done", "before")
    with client.events.stream([f"{name}.*"]) as stream:
        client.events.post(f"{name}.done", "after")
        event = next(stream)
    assert event.data == {"data": "after"}
    assert [each.data["data"] for each in client.events.newest(f"{name}.*")] == ["after", "before"]
    assert client.events.last_seq() >= event.seq


@pytest.mark.parametrize(("decision", "status"), [("approve", "completed"), ("reject", "failed")])
def test_an_approval_is_decided(client, name, decision, status):
    run = client.run({"name": name, "steps": [{"id": "ask", "approval": {"prompt": "Deploy?"}}]})
    [approval] = until(lambda: [each for each in client.approvals.list() if each.run_id == run.id])
    assert (approval.request["prompt"], approval.approvers) == ("Deploy?", [])
    getattr(client.approvals, decision)(approval.id, by="ann", comment="checked")
    assert run.wait(PATIENCE).status == status


def test_any_other_route_can_be_called(client, name):
    client.workflows.apply({"name": name, "steps": WAITS})
    assert client.request("GET", f"/workflows/{name}/graph")["name"] == name
    assert client.request("GET", f"/workflows/{name}/graph", query={"format": "dot"}).startswith(b"digraph")
    assert "components" in client.status()
