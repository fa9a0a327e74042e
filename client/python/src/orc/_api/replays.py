"""Checks new code of durable functions against the journals of their live tasks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .._core.connection import Connection
from .._core.nodes import path
from .._errors import OrcError, UsageError
from .._functions.branch import DivergedError
from .._functions.entries import Entry
from .._functions.execution import RecordedError
from .._functions.replay import Replay, reachable_keys
from .._worker.context import Context
from .._worker.handlers import Task
from .._worker.threads import in_own_loop
from ..views import Divergence, TaskView
from .reading import pages

LIVE_STATUSES = ("blocked", "queued", "running", "retrying")
# How long a replay waits for unrecorded work, if entries are left that it has not reached.
PATIENCE = 0.02


async def check_replay(connection: Connection, functions: Iterable[Task[..., Any]]) -> list[Divergence]:
    """Handlers without a `Flow` are skipped, so that a program can pass all the tasks of its worker."""
    found = []
    for function in functions:
        if not isinstance(function, Task):
            raise UsageError(f'{function!r} is not a durable function: mark it with @function("NAME")')
        if function._takes_flow:
            async for task in pages(connection, TaskView, "/tasks", action=function.name, status=LIVE_STATUSES):
                found += await _check_task(connection, function, task.id)
    return found


async def _check_task(connection: Connection, function: Task[..., Any], id: str) -> list[Divergence]:
    try:
        task, entries = await _read_task(connection, id)
    except OrcError as error:
        # The task has ended and was deleted since it was listed.
        if error.status == 404 and error.code == "NOT_FOUND":
            return []
        raise
    if connection.blocks:
        # The caller's thread may have a running event loop.
        with ThreadPoolExecutor(1) as pool:
            raised = pool.submit(in_own_loop, lambda: _replay(connection, function, task, entries)).result()
    else:
        raised = await _replay(connection, function, task, entries)
    if raised is None or isinstance(raised, RecordedError):
        return []
    named = {"function": function.name, "runId": task.get("runId"), "taskId": id}
    if isinstance(raised, DivergedError):
        return [Divergence.parse({**named, "key": raised.key, "reason": f"{raised.key} {raised.reason}"})]
    return [Divergence.parse({**named, "reason": f"the code raises {type(raised).__name__}: {raised}"})]


async def _read_task(connection: Connection, id: str) -> tuple[Mapping[str, Any], list[Entry]]:
    """Returns the task, with `***` for each secret in its payload, and its journal."""
    task = await connection.get(path("/tasks/{}", id))
    entries: list[Entry] = []
    while True:
        page = await connection.get(path("/tasks/{}/journal", id), after=entries[-1]["number"] if entries else None)
        task["payload"] = page.get("input", task.get("payload"))
        entries += page["entries"]
        if not page["entries"] or entries[-1]["number"] >= page["length"]:
            return task, entries


async def _replay(
    connection: Connection, function: Task[..., Any], task: Mapping[str, Any], entries: list[Entry]
) -> BaseException | None:
    context = Context({**task, "taskId": task["id"]})
    replay = Replay(context, connection.encoder, entries, reachable_keys(entries), PATIENCE)
    ending = await replay.replay(function, task.get("payload"))
    return ending.error if ending else None
