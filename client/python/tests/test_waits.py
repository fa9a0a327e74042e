"""Waits that share a call. The conformance suite counts their connections."""

import asyncio

import pytest
from real_node import PATIENCE

from orc import OrcError, Orchestrator, UsageError
from orc._core import waits


@pytest.fixture(autouse=True)
def _all_waits_share(monkeypatch):
    monkeypatch.setattr(waits, "LONG_POLLS_MAX", 0)


def test_a_wait_keeps_its_own_timeout(connect, node, name):
    handle = connect(node.url).tasks.schedule(name)
    with pytest.raises(OrcError, match="DEADLINE_EXCEEDED"):
        handle.wait(0.05)
    handle.cancel()
    assert handle.wait(PATIENCE).status == "cancelled"


def test_a_cancelled_wait_leaves_the_others_and_closing_ends_them(node, name):
    async def main():
        async with Orchestrator(node.url) as orc:
            ending, endless = await orc.tasks.schedule_many(name, [1, 2])
            dropped, kept, left = [asyncio.ensure_future(each.wait()) for each in (ending, ending, endless)]
            await ending.get()
            dropped.cancel()
            await ending.cancel()
            assert (await kept).status == "cancelled"
        with pytest.raises(UsageError, match="closed"):
            await left

    asyncio.run(asyncio.wait_for(main(), PATIENCE))
