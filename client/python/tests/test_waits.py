"""Waits that share a call. The conformance suite counts their connections."""

import asyncio
import gc
import threading

import pytest
from mock_http import answer
from real_node import PATIENCE, until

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


def test_messages_wait_for_a_connection_and_do_not_delay_other_calls(mock, monkeypatch):
    def reply(handler):
        if handler.command == "POST":
            release.wait(PATIENCE)
        answer({"payload": "ok", "lastSeq": 1})(handler)

    async def main():
        async with Orchestrator(node.url) as orc:
            replies = asyncio.gather(*(orc.messages.send("a", "b", timeout=PATIENCE) for _ in range(5)))
            await asyncio.to_thread(until, lambda: len(node.requests) >= 2)
            await orc.events.last_seq()
            sent_count = [request.method for request in node.requests].count("POST")
            release.set()
            assert (await replies, sent_count) == (["ok"] * 5, 2)

    monkeypatch.setattr(waits, "MESSAGES_MAX", 2)
    node, release = mock(reply), threading.Event()
    asyncio.run(main())


@pytest.mark.parametrize("turns", range(1, 12))
def test_closing_ends_a_call_that_is_still_connecting(node, name, monkeypatch, turns):
    async def main():
        async with Orchestrator(node.url) as other:
            id = (await other.tasks.schedule(name)).id
        async with Orchestrator(node.url) as orc:
            waiting = asyncio.ensure_future(orc.tasks.handle(id).wait())
            for _ in range(turns):
                await asyncio.sleep(0)
        with pytest.raises(UsageError, match="closed"):
            await asyncio.wait_for(waiting, waits.LONG_POLL_MAX / 2)

    monkeypatch.setattr(waits, "LONG_POLLS_MAX", 1)
    asyncio.run(main())
    # A connection that stayed open raises a warning here.
    gc.collect()
