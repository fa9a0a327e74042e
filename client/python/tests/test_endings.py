"""What a worker reports about the end of an attempt: whether it was in time, and which error decides."""

import asyncio
import builtins
import sys
import threading
import time

import pytest
from mock_session import MockCluster
from real_node import PATIENCE, until

from orc import TaskError, UsageError, Worker, task

ATTEMPT = {"taskId": "task_1", "token": 5}
# The mock's clock starts at 1000.
SOON = 1500

if sys.version_info < (3, 11):
    from exceptiongroup import BaseExceptionGroup
else:
    BaseExceptionGroup = builtins.BaseExceptionGroup


@pytest.fixture
def cluster():
    started = MockCluster()
    yield started
    started.close()


def result_of(session):
    return until(lambda: (message := session.receive())["type"] in ("complete", "fail") and message)


def test_a_result_ends_with_in_time(cluster):
    @task("set")
    def set_variable(_, ctx):
        ctx.vars["a"] = 1
        return 2

    session = cluster.start(set_variable).welcome()
    session.send("task", **ATTEMPT, action="set", deadline=10**9)
    assert session.socket.recv(PATIENCE).endswith('"output":2,"vars":{"a":1},"inTime":true}')


def test_a_result_stays_in_time_while_it_waits_for_a_session(cluster):
    session = cluster.start(task("quick")(lambda _: 1)).welcome()
    session.send("task", **ATTEMPT, action="quick", deadline=SOON)
    first = session.receive()
    time.sleep(0.5)  # the deadline must pass without any effect
    session.socket.close()
    assert cluster.accept().welcome().receive() == first
    assert first["inTime"]


def test_a_coroutine_that_blocks_past_its_deadline_is_late(cluster):
    @task("block")
    async def block(_, ctx):
        time.sleep(ctx.time_left + 0.01)  # noqa: ASYNC251

    session = cluster.start(block).welcome()
    session.send("task", **ATTEMPT, action="block", deadline=SOON)
    assert result_of(session)["inTime"] is False


def test_a_thread_that_ends_in_time_is_not_late_because_another_handler_blocks(cluster):
    is_blocked = threading.Event()

    @task("block")
    async def block(_):
        is_blocked.set()
        time.sleep(1)  # noqa: ASYNC251

    session = cluster.start(block, task("quick")(lambda _: is_blocked.wait(PATIENCE))).welcome()
    session.send("task", **ATTEMPT, action="quick", deadline=SOON)
    session.send("task", taskId="other", token=6, action="block")
    results = [result_of(session), result_of(session)]
    assert {"type": "complete", **ATTEMPT, "output": True, "inTime": True} in results


@pytest.mark.parametrize("is_known", [True, False])
def test_a_cancelled_attempt_is_late(cluster, is_known):
    session = cluster.start(task("sleep")(lambda _, ctx: ctx.sleep("1h"))).welcome()
    if is_known:
        session.send("task", **ATTEMPT, action="sleep")
    session.send("cancel", **ATTEMPT)
    assert result_of(session)["inTime"] is False


def failure_of(cluster, error):
    @task("fail")
    async def fail(_):
        raise error

    session = cluster.start(fail).welcome()
    session.send("task", **ATTEMPT, action="fail")
    return result_of(session)


def caused(error, cause):
    error.__cause__ = cause
    return error


def group(*errors):
    return BaseExceptionGroup("several", errors)


def circle():
    error = ValueError()
    return caused(error, caused(KeyError(), error))


FINAL, PASSING = TaskError("DECLINED", "no", retryable=False), TaskError("BUSY", "later")


@pytest.mark.parametrize(
    ("error", "code", "retryable"),
    [
        (group(FINAL), "DECLINED", False),
        (group(ValueError(), PASSING), "BUSY", True),
        (group(*[PASSING] * 50, group(caused(ValueError(), FINAL))), "DECLINED", False),
        (group(asyncio.CancelledError(), FINAL), "DECLINED", False),
        (caused(RuntimeError(), caused(ValueError(), FINAL)), "DECLINED", False),
        (caused(TaskError("OWN", "wraps"), FINAL), "OWN", True),
        (group(caused(TaskError("OWN", "wraps"), FINAL)), "OWN", True),
        (group(ValueError()), "HANDLER_ERROR", True),
        (circle(), "HANDLER_ERROR", True),
    ],
)
def test_a_wrapped_task_error_keeps_its_code_and_finality(cluster, error, code, retryable):
    reported = failure_of(cluster, error)["error"]
    assert (reported["code"], reported["retryable"]) == (code, retryable)


@pytest.mark.parametrize("options", [{}, {"wait": "time"}, {"unfit": "beforeStart"}, {"unfit": "halfway"}])
def test_a_failure_says_why_it_is_no_verdict(cluster, options):
    failure = failure_of(cluster, group(TaskError("NOT_NOW", "why", **options)))
    assert {name: failure[name] for name in ("wait", "unfit", "inTime") if name in failure} == {
        **options,
        "inTime": True,
    }


@pytest.mark.parametrize("options", [{"wait": 5}, {"unfit": "before_start"}])
def test_an_unknown_reason_for_no_verdict_is_refused(options):
    with pytest.raises(UsageError, match="must be"):
        TaskError("NOT_NOW", "why", **options)


def test_an_attempt_without_a_verdict_does_not_count(orc, name):
    errors = [TaskError("NO_DISK", "full", unfit=when) for when in ("beforeStart", "halfway")]

    @task(name, retries=0)
    def work(_):
        if errors:
            raise errors.pop()
        return "done"

    with Worker([work]):
        assert orc.tasks.schedule(work).result(PATIENCE) == "done"
