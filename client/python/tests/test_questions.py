"""No handler can swallow a question or a final error."""

import asyncio
import contextlib
import inspect
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from real_node import PATIENCE, until

from orc import Orchestrator, Question, TaskError, Worker, task

QUESTION = Question("Which region?")
needs_task_groups = pytest.mark.skipif(sys.version_info < (3, 11), reason="asyncio has no TaskGroup")


async def catches_exception(ctx, trail):
    try:
        await ctx.ask(QUESTION)
    except Exception:
        trail.append("caught")


def catches_exception_in_thread(ctx, trail):
    try:
        ctx.ask_sync(QUESTION)
    except Exception:
        trail.append("caught")


async def catches_task_error(ctx, trail):
    try:
        await ctx.ask(QUESTION)
    except TaskError as error:
        trail.append(error.code)
    await asyncio.sleep(0)


def catches_task_error_in_thread(ctx, trail):
    try:
        ctx.ask_sync(QUESTION)
    except TaskError as error:
        trail.append(error.code)
    with contextlib.suppress(Exception):
        ctx.raise_if_cancelled()


async def keeps_the_error(ctx, trail):
    try:
        await ctx.ask(QUESTION)
    except BaseException:
        await asyncio.Event().wait()


async def wraps_the_error(ctx, trail):
    try:
        await ctx.ask(QUESTION)
    except TaskError as error:
        raise RuntimeError("the tool failed") from error


async def raises_a_final_error(ctx, trail):
    try:
        await ctx.ask(QUESTION)
    except TaskError:
        raise TaskError("OTHER", "no", retryable=False) from None


async def cleans_up(ctx, trail):
    try:
        await ctx.ask(QUESTION)
    finally:
        await asyncio.sleep(0.01)
        if ctx.cancelled:
            trail.append("cleaned")


async def gathers(ctx, trail):
    await asyncio.gather(ctx.ask(QUESTION), return_exceptions=True)


async def uses_a_task_group(ctx, trail):
    async with asyncio.TaskGroup() as group:
        group.create_task(ctx.ask(QUESTION))


async def uses_a_thread(ctx, trail):
    await asyncio.gather(asyncio.to_thread(ctx.ask_sync, QUESTION), return_exceptions=True)


def uses_a_pool(ctx, trail):
    with ThreadPoolExecutor() as pool:
        pool.submit(ctx.ask_sync, QUESTION)


def open_questions(orc, run):
    return [each for each in orc.approvals.list() if each.run_id == run.id]


def await_parking(orc, run):
    until(lambda: run.get().ended or list(orc.tasks.list(run_id=run.id, status="blocked")))


@pytest.mark.parametrize(
    ("asks", "expected"),
    [
        (catches_exception, []),
        (catches_exception_in_thread, []),
        (catches_task_error, ["TASK_PARKED"]),
        (catches_task_error_in_thread, ["TASK_PARKED"]),
        (keeps_the_error, []),
        (wraps_the_error, []),
        (raises_a_final_error, []),
        (cleans_up, ["cleaned"]),
        (gathers, []),
        pytest.param(uses_a_task_group, [], marks=needs_task_groups),
        (uses_a_thread, []),
        # A thread cannot be interrupted, but its result does not count.
        (uses_a_pool, ["went on"]),
    ],
)
def test_an_open_question_parks_the_task_and_stops_its_handler(orc, name, asks, expected):
    trail = []

    async def coroutine(_, ctx):
        await asks(ctx, trail)
        trail.append("went on")
        return len(trail)

    def function(_, ctx):
        asks(ctx, trail)
        trail.append("went on")
        return len(trail)

    handler = coroutine if inspect.iscoroutinefunction(asks) else function
    with Worker([task(name)(handler)], cancel_grace=1):
        run = orc.run({"name": name, "steps": [{"action": name, "retry": 1}]})
        await_parking(orc, run)
        assert (run.get().ended, trail) == (False, expected)
        orc.approvals.approve(open_questions(orc, run)[0].id, comment="north")
        assert run.result(PATIENCE) == len(expected) + 1


def test_questions_that_are_asked_together_all_reach_the_cluster(orc, name, monkeypatch):
    @task(name)
    async def ask(_, ctx):
        await asyncio.gather(*(ctx.ask(Question(str(number))) for number in range(8)))

    request = Orchestrator.request

    async def request_slowly(client, *arguments, body):
        await asyncio.sleep(int(body["question"]["prompt"]) / 20)
        return await request(client, *arguments, body=body)

    monkeypatch.setattr(Orchestrator, "request", request_slowly)

    with Worker([ask]):
        run = orc.run({"name": name, "steps": [{"action": name, "retry": 1}]})
        await_parking(orc, run)
    events = orc.request("GET", f"/runs/{run.id}/events")["items"]
    assert [event["type"] for event in events].count("step.approvalAwaited") == 8


@needs_task_groups
def test_a_final_error_in_a_task_group_is_not_retried(orc, name):
    async def charge():
        raise TaskError("CARD_DECLINED", "no", retryable=False)

    @task(name, retries=2)
    async def pay(_):
        async with asyncio.TaskGroup() as group:
            group.create_task(charge())

    with Worker([pay]):
        view = orc.tasks.schedule(pay).wait(PATIENCE)
    assert (view.error.code, view.attempts) == ("CARD_DECLINED", 1)
