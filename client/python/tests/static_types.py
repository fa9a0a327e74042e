"""Mypy checks this file; it never runs. An ignored error that does not occur fails the check too."""

from __future__ import annotations

from typing_extensions import assert_type

from orc import Async, Context, Orchestrator, OrchestratorSync, RunHandle, Sync, Worker, task
from orc.views import Event, RunView, Snapshot, StateChange, StateEntry


@task("double")
def double(number: int, ctx: Context) -> int:
    return 2 * number


async def async_client(orc: Orchestrator) -> None:
    run = assert_type(await orc.run("train", epochs=3, self=1, workflow=2), RunHandle[Async])
    assert_type(await (await run.retry()).wait(), RunView)
    assert_type([event async for event in run.events()], list[Event])
    assert_type(await orc.state.snapshots.create(), Snapshot)
    async with orc.state.watch("a.*") as changes:
        assert_type([change async for change in changes], list[StateChange])
    await orc.tasks.schedule(double, 2)
    await orc.state.set("a", 1, if_version="1")  # type: ignore[arg-type]
    run.cancel()  # type: ignore[unused-coroutine]


def sync_client(orc: OrchestratorSync) -> None:
    run = assert_type(orc.runs.start("train"), RunHandle[Sync])
    assert_type(run.retry().wait(), RunView)
    assert_type(orc.runs.signal_or_start("batcher", "item", 7, dedupe="cart"), RunHandle[Sync])
    assert_type(run.release(), None)
    orc.runs.signal_or_start("batcher", "item", 7)  # type: ignore[call-arg]
    assert_type(list(run.events()), list[Event])
    assert_type(orc.state.set("a", 1), StateEntry)
    orc.runs.start("train", epochs=3)  # type: ignore[call-arg]


def handlers() -> None:
    assert_type(double(2, Context()), int)
    double("2", Context())  # type: ignore[arg-type]
    Worker(tasks=[double])
    Worker(messages=[double])  # type: ignore[list-item]
