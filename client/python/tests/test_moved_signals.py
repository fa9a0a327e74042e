"""A deployment moves the wait for a signal to another key."""

import asyncio
from functools import partial

import pytest

from orc import Flow, TaskError, function
from orc._functions.replay import Replay
from orc._values import encode_json
from orc._worker.context import Context
from orc.testing import FunctionRun


async def take(flow, name):
    return (await flow.signal(name)).data


def payment(position):
    """Waits for `paid` in this branch of a race, or without a race, and then for `paid` and `stop`."""

    @function("payment")
    async def body(_, flow: Flow):
        names = ("paid", "refunded") if position == 0 else ("stop", "paid")
        branches = [partial(take, name=name) for name in names]
        first = await take(flow, "paid") if position is None else (await flow.race("either", *branches)).value
        return [first, await take(flow, "paid"), await take(flow, "stop")]

    return body


def key_of(position):
    return "paid#0" if position is None else f"either#0/{position}/paid#0"


@pytest.mark.parametrize(("old", "new"), [(None, 1), (0, None), (0, 1), (1, 0)])
def test_a_moved_wait_diverges_and_a_rollback_gets_each_signal(old, new):
    message = f"{key_of(old)} is no longer reached, so the new wait {key_of(new)} would miss"
    run = FunctionRun(payment(old))

    check = Replay(Context({"taskId": "task"}), encode_json, run._journal.entries, [], 0)
    assert message in str(asyncio.run(check.replay(payment(new), {})).error)

    before = run.entries
    run.deploy(payment(new))
    assert (run.status, run.entries) == ("paused", before)
    run.signal("paid", 1)
    run.deploy(payment(new))
    assert (run.status, run.entries[:-1]) == ("paused", before)
    with pytest.raises(TaskError, match=message):
        run.result()

    run.deploy(payment(old))
    run.signal("paid", 2)
    run.signal("stop", 3)
    assert run.result() == [1, 2, 3]
