"""Calls with keys inside an `asyncio.TaskGroup`, which Python 3.9 lacks."""

import asyncio

from orc import StepError, TaskError, function
from orc.testing import FunctionRun


def refuse():
    raise TaskError("REFUSED", "no", retryable=False)


def test_a_group_parks_as_a_whole_and_a_failure_in_it_can_be_handled():
    async def fail_later(flow):
        await flow.signal("go", key="a")
        await flow.step("refuse", refuse, key="a")

    @function("grouped")
    async def grouped(_, flow):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(fail_later(flow))
                group.create_task(flow.sleep("long", "1d", key="b"))
        except ExceptionGroup as raised:  # noqa: F821
            codes = [error.code for error in raised.exceptions if isinstance(error, StepError)]
            return await flow.step("undo", list, codes)

    run = FunctionRun(grouped)
    assert run.status == "waiting"
    run.signal("go")
    assert (run.status, run.result()) == ("completed", ["REFUSED"])
