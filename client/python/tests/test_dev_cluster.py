"""Skipped time, handlers that wait for each other, and a rolling deployment, each on a `DevCluster`."""

from __future__ import annotations

import dataclasses

import pytest
from real_node import PATIENCE, until

from orc import Context, Flow, OrcError, Worker, function, task
from orc.testing import DevCluster


@pytest.fixture(scope="module")
def cluster():
    with DevCluster() as started:
        yield started


def test_a_function_sleeps_through_skipped_time(cluster):
    @function("monthly")
    async def monthly(inputs: dict, flow: Flow) -> int:
        for _ in range(3):
            await flow.sleep("month", "30d")
        return 3

    with Worker([monthly], nodes=cluster.url):
        run = cluster.client.runs.start(monthly.definition)
        cluster.advance("89d")
        assert not run.get().ended
        cluster.advance("2d")
        assert run.get().status == "completed"


def test_a_task_that_does_not_end_stops_the_time_and_is_named(cluster):
    run = cluster.client.runs.start({"name": "long", "steps": [{"run": "sleep 60"}]})
    until(lambda: run.get().steps[0].attempts)
    with pytest.raises(OrcError, match="which is running"):
        cluster.advance("1d", timeout=0)
    run.cancel()
    run.wait(PATIENCE)


def test_a_missing_program_is_named(monkeypatch, tmp_path):
    monkeypatch.setenv("ORC_BIN", str(tmp_path / "absent"))
    with pytest.raises(OrcError, match="absent"):
        DevCluster()


def test_handlers_that_fill_their_worker_while_they_wait_are_reported(cluster):
    @task("blocking-parent")
    def blocking(payload: None) -> None:
        cluster.client.tasks.schedule("child").result()

    @task("async-parent")
    async def waiting(payload: None, context: Context) -> None:
        async with context.orchestrator() as orc:
            await (await orc.tasks.schedule("child")).result()

    @task("child")
    def child(payload: None) -> None: ...

    def deadlocks():
        return cluster.client.request("GET", "/status")["components"]["taskScheduler"]["deadlocks"]

    cluster.client.request("PUT", "/cluster/config", {"tasks": {"deadlockDetectionInterval": 200}})
    parents = [cluster.client.tasks.schedule(name) for name in ("blocking-parent", "async-parent")]
    with Worker([blocking, waiting, child], nodes=cluster.url, slots=2):
        assert "wait for tasks of `child`" in until(deadlocks)[0]
        with Worker([child], nodes=cluster.url):
            assert [parent.result(PATIENCE) for parent in parents] == [None, None]
        until(lambda: not deadlocks())


@dataclasses.dataclass
class Order:
    cents: int


def test_an_old_worker_leaves_tasks_of_a_new_shape_to_the_new_one(cluster):
    @task("shape")
    def old(payload: int) -> str:
        return "old"

    @function("shape")
    async def new(payload: Order, flow: Flow) -> str:
        return "new"

    with Worker([old], nodes=cluster.url, slots=8), Worker([new], nodes=cluster.url, slots=1):
        tasks = [cluster.client.tasks.schedule("shape", {"cents": 1}) for _ in range(8)]
        assert [each.result(PATIENCE) for each in tasks] == ["new"] * 8
        failed = cluster.client.tasks.schedule("shape", "neither").wait(PATIENCE)
        assert (failed.error.code, failed.attempts) == ("INVALID_PAYLOAD", 1)
        again = [cluster.client.tasks.schedule("shape", 1) for _ in range(12)]
        assert [each.result(PATIENCE) for each in again] == ["old"] * 12
