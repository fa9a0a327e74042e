"""The call channel of durable functions, against a node that each test scripts."""

import asyncio
import json

import pytest
from websockets.asyncio.server import serve

from orc._core.nodes import Nodes
from orc._worker import channel

PATIENCE = 20


def converse(node, client):
    """Returns the result of `client`, and the number of sockets that it has opened."""
    sockets = []

    async def accept(socket):
        sockets.append(socket)
        await node(socket, len(sockets))
        await socket.wait_closed()

    async def main():
        async with serve(accept, "127.0.0.1", 0) as server:
            calls = channel.Channel(Nodes(f"127.0.0.1:{server.sockets[0].getsockname()[1]}", None, None, None))
            try:
                return await asyncio.wait_for(client(calls), PATIENCE)
            finally:
                await calls.close()

    return asyncio.run(main()), len(sockets)


def echo(call):
    head, _, body = call.partition(b"\n")
    return b'{"id":%d,"status":200}\n%b' % (json.loads(head)["id"], body)


def test_an_answer_in_several_frames_is_read():
    async def node(socket, _):
        answer = echo(await socket.recv())
        await socket.send([answer[:5], answer[5:]])

    assert converse(node, lambda calls: calls.post("/", '"é"'.encode())) == ("é", 1)


@pytest.mark.parametrize("garbage", [b"\xff", b"[]", b"{}", "text"])
def test_a_call_is_repeated_after_an_invalid_answer(garbage, monkeypatch):
    async def node(socket, number):
        call = await socket.recv()
        await socket.send(garbage if number == 1 else echo(call))

    monkeypatch.setattr(channel, "ANSWER_TIMEOUT", 2 * PATIENCE)
    assert converse(node, lambda calls: calls.post("/", b"1")) == (1, 2)


def test_a_long_read_does_not_delay_the_timeout_of_a_write(monkeypatch):
    async def node(socket, number):
        for _ in range(2):
            call = await socket.recv()
            if number > 1:
                await socket.send(echo(call))

    async def client(calls):
        return await asyncio.gather(calls.post("/", b"1", wait=2 * PATIENCE), calls.post("/", b"2"))

    monkeypatch.setattr(channel, "ANSWER_TIMEOUT", 0.5)
    results, socket_count = converse(node, client)
    assert results == [1, 2]
    assert socket_count > 1


def test_a_read_outlasts_the_timeout_of_an_answered_write(monkeypatch):
    async def node(socket, _):
        await socket.send(echo(await socket.recv()))
        read = await socket.recv()
        await asyncio.sleep(channel.ANSWER_TIMEOUT + 0.1)
        await socket.send(echo(read))

    async def client(calls):
        return [await calls.post("/", b"1"), await calls.post("/", b"2", wait=PATIENCE)]

    monkeypatch.setattr(channel, "ANSWER_TIMEOUT", 1)
    assert converse(node, client) == ([1, 2], 1)


def test_a_call_times_out_after_the_deadline_of_an_answered_one(monkeypatch):
    async def node(socket, _):
        await socket.send(echo(await socket.recv()))

    async def client(calls):
        return [await calls.post("/", b"1"), await calls.post("/", b"2")]

    monkeypatch.setattr(channel, "ANSWER_TIMEOUT", 0.5)
    assert converse(node, client)[0] == [1, 2]


def test_an_abandoned_read_is_cancelled_on_the_node():
    messages = []

    async def node(socket, _):
        messages.append(await socket.recv())
        messages.append(await socket.recv())

    async def client(calls):
        read = asyncio.create_task(calls.post("/", b"1", wait=PATIENCE))
        for count in (1, 2):
            while len(messages) < count:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            read.cancel()

    converse(node, client)
    assert messages[1] == '{"cancel":1}'
