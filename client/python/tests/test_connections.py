"""The async client leaves no socket open, wherever the opening of a connection is broken off."""

import asyncio
import contextlib
import gc
import socket
import time

import pytest

from orc import OrcError, Orchestrator

# A request has left after fewer turns of the event loop.
TURNS_MAX = 30


@pytest.fixture
def silent_address():
    """The kernel accepts connections here, and nothing answers."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"
    # A socket that stayed open raises a warning here.
    gc.collect()


async def start_call(orc, turns):
    call = asyncio.ensure_future(orc.status())
    for _ in range(turns):
        await asyncio.sleep(0)
    return call


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_call_that_is_cancelled_while_it_connects_leaves_no_socket(silent_address, scheme):
    async def main():
        async with Orchestrator(f"{scheme}://{silent_address}", timeout=1) as orc:
            for turns in range(TURNS_MAX):
                call = await start_call(orc, turns)
                call.cancel()
                with contextlib.suppress(asyncio.CancelledError, OrcError):
                    await call

    asyncio.run(main())


def test_a_call_that_times_out_while_it_connects_leaves_no_socket(silent_address):
    async def main():
        async with Orchestrator(silent_address, timeout=0.02) as orc:
            for turns in range(TURNS_MAX):
                call = await start_call(orc, turns)
                time.sleep(0.02)  # noqa: ASYNC251 (the time must pass within this turn)
                with pytest.raises(OrcError, match="UNREACHABLE"):
                    await call

    asyncio.run(main())
