"""Mypy checks this file; it never runs. An ignored error that does not occur fails the check too."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from typing_extensions import assert_type

from orc import (
    Async,
    Context,
    Flow,
    Orchestrator,
    OrchestratorSync,
    RunHandle,
    Signal,
    Sync,
    Winner,
    Worker,
    function,
    task,
)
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


async def fetch(url: str) -> list[int]:
    return [len(url)]


@function("typed")
async def typed(url: str, flow: Flow) -> int:
    assert_type(await flow.step("fetch", fetch, url), list[int])
    assert_type(await flow.step("double", double, 2, Context(), effects=True), int)
    await flow.step("fetch", fetch, 7)  # type: ignore[arg-type]
    assert_type(await flow.map("each", [url], lambda branch, item: branch.step("fetch", fetch, item)), list[list[int]])
    both = await flow.all("both", lambda each: each.step("fetch", fetch, url), lambda each: each.signal("go"))
    assert_type(both, tuple[list[int], Signal])
    branches: list[Callable[[Flow], Awaitable[list[int]]]] = [lambda each: fetch(url)] * 5
    assert_type(await flow.all("many", *branches), tuple[list[int], ...])
    assert_type(await flow.race("race", lambda each: each.sleep("nap", 1)), Winner[None])
    assert_type(await flow.signal("go", timeout="1d"), "Signal | None")
    await flow.restart({})


def functions(orc: OrchestratorSync) -> None:
    Worker(tasks=[double, typed])
    orc.runs.start(typed.definition)
    assert_type(orc.runs.check_replay([typed])[0].key, "str | None")
