"""Clients and workers with several addresses go to the leader."""

import asyncio
import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from fake_cluster import FakeCluster
from real_node import PATIENCE, until
from websockets.exceptions import ConnectionClosed

from orc import OrchestratorSync, Worker, message, task
from orc._core import leader
from orc._core.nodes import Nodes
from orc._worker import leader_watch, link, outbox

ATTEMPT = {"taskId": "task_1", "token": 5}


@pytest.fixture
def cluster(monkeypatch):
    # On a busy machine, a node that is not frozen may need longer than a search allows.
    for module in (leader, leader_watch):
        monkeypatch.setattr(module, "SEARCH_TIMEOUT", PATIENCE)
    started = FakeCluster("b")
    yield started
    started.close()


def reach(orc, node):
    """Calls until a call reaches the node."""
    until(lambda: orc.status() == {} and node.calls)


def test_a_client_finds_the_leader_without_a_token_despite_a_frozen_node(connect, cluster):
    cluster.leader = "c"
    cluster.b.freeze()
    reach(connect(cluster.urls, token="secret"), cluster.c)
    assert [each[0].get("authorization") for each in (cluster.c.probes, cluster.c.calls)] == [None, "Bearer secret"]
    assert cluster.b.calls == []


def test_a_leader_that_is_not_ready_is_ignored(cluster):
    cluster.b.readiness = 503
    assert asyncio.run(leader_watch.find_leader(Nodes(cluster.urls, None, None, None))) == (None, False)


def test_a_search_works_over_tls(secured):
    nodes = Nodes([secured.url] * 2, None, None, secured.settings["ca"])
    assert until(lambda: asyncio.run(leader_watch.find_leader(nodes))[0]).name == "node-1"


def test_an_older_call_to_a_follower_does_not_undo_a_search(cluster):
    with OrchestratorSync(cluster.urls) as orc, ThreadPoolExecutor() as pool:
        older = pool.submit(orc.request, "GET", "/held")
        until(lambda: cluster.a.calls)
        reach(orc, cluster.b)
        cluster.thawed.set()
        older.result()
        orc.status()
    assert len(cluster.b.calls) == 2


def test_searches_become_rarer_while_the_same_leader_is_reported(monkeypatch):
    now, times = 0, []
    monkeypatch.setattr(leader, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(leader, "probe_all", lambda *_: times.append(now))
    finder = leader.LeaderFinder(Nodes("a,b", None, None, None))
    for now in range(100):
        finder.notice({"orc-node": "a", "orc-leader": "b" if now < 95 else "c"})
    assert times == [0, 1, 3, 7, 15, 31, 61, 91, 95, 96, 98]


def test_a_client_does_not_search_if_told_so_or_with_one_address(connect, cluster, monkeypatch):
    monkeypatch.setattr(leader, "probe_all", None)
    connect(cluster.urls, follow_leader=False).status()
    connect(cluster.a.url).status()
    assert len(cluster.a.calls) == 2


@pytest.fixture
def start(cluster):
    """Starts a worker, and gives it an attempt that runs until `release` is set."""
    release, contexts = threading.Event(), []

    @task("hold")
    def hold(_, ctx):
        contexts.append(ctx)
        release.wait(PATIENCE)

    def start(**settings):
        worker = stack.enter_context(Worker([hold], nodes=cluster.urls, **settings))
        [session] = until(lambda: cluster.a.sessions + cluster.b.sessions)
        session.send("task", **ATTEMPT, action="hold")
        return SimpleNamespace(worker=worker, session=session, release=release, ctx=until(lambda: contexts)[0])

    with contextlib.ExitStack() as stack:
        yield start
        release.set()
        for session in itertools.chain(*(node.sessions for node in cluster.nodes)):
            with contextlib.suppress(ConnectionClosed):
                session.send("bye", reason="drained")


def elect(cluster, name, session):
    cluster.leader = name
    session.send("not_leader")


def search_twice(session, node):
    """Makes the worker search until the node has had two more probes. The first search has then had its effect."""
    count = len(node.probes)
    until(lambda: session.send("not_leader") or len(node.probes) >= count + 2)


def test_a_worker_starts_at_the_leader_and_moves_with_its_attempt(cluster, start, monkeypatch, caplog):
    monkeypatch.setattr(outbox, "BATCH_DELAY", PATIENCE)
    stage = start()
    assert (cluster.b.session().query, cluster.a.sessions) == ("follow=leader", [])
    stage.ctx.log("waiting")
    elect(cluster, "a", stage.session)
    following = cluster.a.session()
    assert (following.query, following.hello["held"]) == ("resume=b1&follow=leader", [ATTEMPT])
    until(lambda: stage.session.was_left)
    assert [log["lines"][0]["text"] for log in stage.session.messages("log")] == ["waiting"]
    stage.release.set()
    until(lambda: following.messages("complete"))
    assert (cluster.c.sessions, caplog.records) == ([], [])


def test_the_client_of_an_attempt_starts_at_the_leader(cluster, start):
    with start().ctx.orchestrator_sync() as orc:
        orc.status()
    assert len(cluster.b.calls) == 1


def test_a_worker_searches_until_there_is_a_leader(cluster, start):
    elect(cluster, None, start().session)
    until(lambda: len(cluster.a.probes) >= 3)
    cluster.leader = "a"
    cluster.a.session()


def test_a_worker_searches_after_its_session_has_ended(cluster, start):
    session, cluster.leader = start().session, "a"
    session.socket.close()
    assert (cluster.a.session().query, cluster.c.sessions) == ("resume=b1&follow=leader", [])


def test_a_worker_stays_if_its_own_node_is_the_leader(cluster, start):
    session = start().session
    search_twice(session, cluster.b)
    assert (session.was_left, len(cluster.b.sessions)) == (False, 1)


@pytest.mark.parametrize("bond", ["messages", "drain"])
def test_a_worker_with_messages_or_in_a_drain_leaves_only_a_node_that_is_not_ready(cluster, start, bond):
    stage = start(messages=[message("note")(lambda _: None)] if bond == "messages" else [])
    if bond == "drain":
        stage.worker.stop()
        until(lambda: stage.session.messages("drain"))
    cluster.leader = "a"
    search_twice(stage.session, cluster.b)
    assert cluster.a.sessions == []
    cluster.b.readiness = 503
    stage.session.send("not_leader")
    cluster.a.session()


def test_a_failed_move_is_not_repeated_while_the_own_node_is_ready(cluster, start):
    session, cluster.a.refuses_sessions = start().session, True
    elect(cluster, "a", session)
    search_twice(cluster.b.session(1), cluster.b)
    assert (cluster.a.refused_count, len(cluster.b.sessions)) == (1, 2)
    cluster.a.refuses_sessions, cluster.b.readiness = False, 503
    cluster.a.session()


def test_a_frozen_leader_is_left_only_when_there_is_another(cluster, start, monkeypatch):
    start()
    monkeypatch.undo()
    cluster.b.freeze()
    until(lambda: len(cluster.a.probes) >= 3)
    assert cluster.a.sessions + cluster.c.sessions == []
    cluster.leader = "a"
    assert cluster.a.session().hello["held"] == [ATTEMPT]


def test_an_idle_leader_that_answers_pings_causes_no_search(cluster, start, monkeypatch):
    pings, ping = [], link.Link.ping
    monkeypatch.setattr(link.Link, "ping", lambda self: pings.append(ping(self)))
    start()
    until(lambda: len(pings) >= 2)
    assert len(cluster.b.probes) == 1


def test_a_worker_takes_the_addresses_in_turn_if_told_so(cluster, start):
    start(follow_leader=False).session.socket.close()
    assert [node.session().query for node in (cluster.a, cluster.b)] == ["", "resume=a1"]
    assert [node.probes for node in cluster.nodes] == [[], [], []]


def test_a_client_and_a_worker_follow_the_leader_and_no_task_runs_twice(trio):
    addresses = {name: node.url for name, node in trio.items()}
    release, executed, handles = threading.Event(), [], []

    @task("work")
    def work(holds, ctx):
        executed.append(ctx.task_id)
        if holds:
            release.wait(PATIENCE)

    def both_are_at(node):
        # Tasks keep arriving, so that some are on their way during the move.
        handles.extend(orc.tasks.schedule_many(work, [False] * 3))
        places = orc.request("GET", "/cluster")["seenBy"], orc.request("GET", f"/components/{worker.id}")["node"]
        return places == (node, node)

    with OrchestratorSync(addresses.values(), follow_leader=False) as other, ThreadPoolExecutor() as pool:
        first = other.request("GET", "/cluster")["leader"]
        names = [*(name for name in trio if name != first), first]
        urls = [addresses[name] for name in names]
        with OrchestratorSync(urls) as orc, Worker([work], nodes=urls, slots=8) as worker:
            until(lambda: both_are_at(first))
            handles.append(orc.tasks.schedule(work, True))
            until(lambda: handles[-1].id in executed)
            transfer = pool.submit(other.request, "POST", "/cluster/transfer-leadership", {"to": names[1]})
            until(lambda: both_are_at(names[1]))
            transfer.result()
            release.set()
            ended = [handle.wait(PATIENCE).raw for handle in handles]
    assert {(each["status"], each["attempts"], each["lost"]) for each in ended} == {("completed", 1, 0)}
    assert sorted(executed) == sorted(handle.id for handle in handles)
