"""The fixtures: one real node for the whole session, and both clients behind the same blocking interface."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import uuid

import pytest
from mock_http import MockNode
from real_node import RealNode, until

from orc import Orchestrator, OrchestratorSync, Stream
from orc._core.modes import Api


@pytest.fixture(autouse=True)
def _no_settings_of_the_developer(monkeypatch):
    for variable in ("ORC_ADDR", "ORC_TOKEN", "ORC_TOKEN_FILE", "ORC_CA"):
        monkeypatch.delenv(variable, raising=False)


@pytest.fixture(scope="session")
def node(tmp_path_factory):
    with RealNode(tmp_path_factory.mktemp("node")) as started:
        yield started


@pytest.fixture(scope="session")
def secured(tmp_path_factory):
    with RealNode(tmp_path_factory.mktemp("secured"), access=True) as started:
        yield started


@pytest.fixture
def trio(tmp_path_factory):
    """Three real voters by name."""
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(RealNode(tmp_path_factory.mktemp("trio")))]
        for number in (2, 3):
            nodes.append(stack.enter_context(RealNode(tmp_path_factory.mktemp("trio"), number=number, join=nodes[0])))
        with OrchestratorSync(nodes[0].url) as orc:
            until(lambda: [node["role"] for node in orc.request("GET", "/cluster")["nodes"]].count("follower") == 2)
        yield {f"node-{number}": node for number, node in enumerate(nodes, 1)}


@pytest.fixture
def mock():
    """Starts a `MockNode` with the given answers."""
    started = []

    def start(*answers, **options):
        started.append(MockNode(*answers, **options))
        return started[-1]

    yield start
    for each in started:
        each.close()


@pytest.fixture
def name():
    """A name that no other test uses on the shared node."""
    return f"t{uuid.uuid4().hex[:12]}"


@pytest.fixture
def orc(node, monkeypatch):
    """The sync client of the real node, which is also the default address."""
    monkeypatch.setenv("ORC_ADDR", node.url)
    with OrchestratorSync() as client:
        yield client


@pytest.fixture(params=["sync", "async"])
def connect(request):
    """Creates clients. A test that uses this fixture runs once with each kind."""
    loop, clients = asyncio.new_event_loop(), []

    def create(*args, **kwargs):
        is_sync = request.param == "sync"
        clients.append(OrchestratorSync(*args, **kwargs) if is_sync else Awaited(Orchestrator(*args, **kwargs), loop))
        return clients[-1]

    yield create
    for client in clients:
        client.close()
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()


class Awaited:
    """Wraps an object of the async client, and awaits everything that its methods return."""

    def __init__(self, inner, loop):
        self._inner, self._loop = inner, loop

    def _wrap(self, value):
        if inspect.iscoroutine(value):
            return self._wrap(self._loop.run_until_complete(value))
        if isinstance(value, list):
            return [self._wrap(item) for item in value]
        if callable(value):
            return lambda *args, **kwargs: self._wrap(value(*args, **kwargs))
        return Awaited(value, self._loop) if isinstance(value, (Api, Stream)) else value

    def __getattr__(self, name):
        return self._wrap(getattr(self._inner, name))

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return self._wrap(self._inner.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None

    def __enter__(self):
        return self._wrap(self._inner.__aenter__())

    def __exit__(self, *_):
        self._wrap(self._inner.__aexit__())
