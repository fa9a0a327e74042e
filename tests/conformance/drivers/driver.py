"""Drives the Python library for the conformance suite. See ../README.md for the protocol."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import queue
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from orc import Context, OrcError, Orchestrator, OrchestratorSync, TaskError, Worker, message, task

POLL_INTERVAL = 0.02

# The outcomes of the waits that `beginWaits` has started.
ends: queue.SimpleQueue[tuple[str, str]] = queue.SimpleQueue()

# Each operation has a call, which works on both clients, and a function that writes its result or each item.
OPERATIONS: dict[str, tuple[Callable[[Any, dict[str, Any]], Any], Callable[[Any], Any]]] = {
    "set": (
        lambda orc, r: orc.state.set(
            r["key"], r["value"], if_version=r.get("ifVersion"), idempotency_key=r.get("idempotencyKey")
        ),
        lambda entry: {"version": entry.version},
    ),
    "get": (
        lambda orc, r: orc.state.get(r["key"]),
        lambda entry: entry and {"value": entry.value, "version": entry.version},
    ),
    "start": (
        lambda orc, r: orc.runs.start(r["workflow"], r["inputs"], idempotency_key=r.get("idempotencyKey")),
        lambda run: run.id,
    ),
    "schedule": (
        lambda orc, r: orc.tasks.schedule(
            r["action"], r["payload"], name=r["name"], idempotency_key=r.get("idempotencyKey")
        ),
        lambda scheduled: scheduled.id,
    ),
    "waitRun": (lambda orc, r: orc.runs.handle(r["id"]).wait(), lambda view: view.status),
    "waitTask": (lambda orc, r: orc.tasks.handle(r["id"]).wait(), lambda view: view.status),
    "cancelRun": (lambda orc, r: orc.runs.handle(r["id"]).cancel(), lambda _: None),
    "cancelTask": (lambda orc, r: orc.tasks.handle(r["id"]).cancel(), lambda _: None),
    "send": (lambda orc, r: orc.messages.send(r["component"], r["type"], r["payload"]), lambda reply: reply),
    "events": (
        lambda orc, r: orc.events.stream(r["types"], since=r["since"]),
        lambda event: {"seq": event.seq, "type": event.type, "data": event.data},
    ),
    "watch": (
        lambda orc, r: orc.state.watch(r["pattern"], since=r["since"]),
        lambda change: {"key": change.key, "version": change.version, "value": change.new_value},
    ),
}


def main() -> int:
    mode, role, *arguments = sys.argv[1:]
    if role == "worker":
        return work(mode, arguments[0], int(arguments[1]))
    if mode == "sync":
        answer_sync()
    else:
        asyncio.run(answer_async())
    return 0


def answer_sync() -> None:
    orc = None
    for request in map(json.loads, sys.stdin.buffer):
        try:
            if request["op"] == "connect":
                orc, result = OrchestratorSync(**client_settings(request)), None
            elif request["op"] == "beginWaits":
                threading.stack_size(512 << 10)
                for id in request["ids"]:
                    threading.Thread(target=wait_sync, args=[orc, id], daemon=True).start()
                result = None
            elif request["op"] == "nextEnd":
                result = ends.get()
            elif "count" in request:
                call, show = OPERATIONS[request["op"]]
                with call(orc, request) as items:
                    for item in itertools.islice(items, request["count"]):
                        write(item=show(item))
                result = None
            else:
                call, show = OPERATIONS[request["op"]]
                result = show(call(orc, request))
            write(ok=result)
        except OrcError as error:
            write_error(error)


async def answer_async() -> None:
    orc, waits = None, []
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        request = json.loads(line)
        try:
            if request["op"] == "connect":
                orc, result = Orchestrator(**client_settings(request)), None
            elif request["op"] == "beginWaits":
                waits += [asyncio.create_task(wait_async(orc, id)) for id in request["ids"]]
                result = None
            elif request["op"] == "nextEnd":
                result = await asyncio.to_thread(ends.get)
            elif "count" in request:
                call, show = OPERATIONS[request["op"]]
                async with call(orc, request) as items:
                    for _ in range(request["count"]):
                        write(item=show(await items.__anext__()))
                result = None
            else:
                call, show = OPERATIONS[request["op"]]
                result = show(await call(orc, request))
            write(ok=result)
        except OrcError as error:
            write_error(error)


def wait_sync(orc: Any, id: str) -> None:
    try:
        ends.put((id, orc.tasks.handle(id).wait().status))
    except OrcError as error:
        ends.put((id, error.code))


async def wait_async(orc: Any, id: str) -> None:
    try:
        ends.put((id, (await orc.tasks.handle(id).wait()).status))
    except OrcError as error:
        ends.put((id, error.code))


def client_settings(request: dict[str, Any]) -> dict[str, Any]:
    settings = {"nodes": request["nodes"], "token": request.get("token"), "ca": request.get("ca")}
    timeout = {"timeout": request["timeout"] / 1000} if "timeout" in request else {}
    return {**settings, **timeout, "token_file": request.get("tokenFile")}


def work(mode: str, id: str, slots: int) -> int:
    def in_mode(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
        async def coroutine(payload: Any) -> Any:
            return function(payload)

        return function if mode == "sync" else coroutine

    tasks = [task(function.__name__)(in_mode(function)) for function in (echo, fail, crash, nan, unique, block)]
    tasks.append(hang_sync if mode == "sync" else hang_async)
    hold = hold_sync if mode == "sync" else hold_async
    try:
        Worker(
            [*tasks, hold], messages=[message("echo")(in_mode(echo))], id=id, slots=slots, labels={"worker": id}
        ).run()
    except OrcError as error:
        write_error(error)
        return 1
    return 0


def echo(payload: Any) -> Any:
    return payload


def fail(payload: Any) -> None:
    raise TaskError(payload["code"], payload["message"], retryable=payload["retryable"])


def nan(_: Any) -> list[float]:
    return [float("nan")]


def unique(payload: Any) -> set[str]:
    return set(payload)


def block(millis: Any) -> Any:
    time.sleep(millis / 1000)
    return millis


def crash(_: Any) -> None:
    raise RuntimeError("the handler crashed")


@task("hang")
def hang_sync(_: Any) -> None:
    threading.Event().wait()


@task("hang")
async def hang_async(_: Any) -> None:
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()


@task("hold")
def hold_sync(payload: dict[str, Any], ctx: Context) -> str:
    write(started=ctx.task_id)
    try:
        while is_held(payload, ctx):
            ctx.sleep(POLL_INTERVAL)
    except TaskError:
        write(cancelled=ctx.task_id)
        raise
    write(released=ctx.task_id)
    return "released"


@task("hold")
async def hold_async(payload: dict[str, Any], ctx: Context) -> str:
    write(started=ctx.task_id)
    try:
        while is_held(payload, ctx):
            await asyncio.sleep(POLL_INTERVAL)
    except asyncio.CancelledError:
        write(cancelled=ctx.task_id)
        raise
    write(released=ctx.task_id)
    return "released"


def is_held(payload: dict[str, Any], ctx: Context) -> bool:
    if not payload.get("silent"):
        ctx.heartbeat()
    return not Path(payload["until"]).exists()


def write_error(error: OrcError) -> None:
    fields = {name: getattr(error, name) for name in ("code", "status", "detail", "hint", "retryable")}
    write(error={**fields, "requestId": error.request_id})


def write(**line: Any) -> None:
    # A single call keeps the lines of several threads apart.
    sys.stdout.buffer.write(json.dumps(line).encode() + b"\n")
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    sys.exit(main())
