"""A client reads its own writes, also on a node that lags behind."""

import pytest

from nodes import Cluster
from processes import until


def test_a_read_on_a_lagging_node_waits_for_the_clients_own_write(scenario, trio):
    """Reads are linearizable by default. The proxy makes them stale, so that only `Orc-Min-Index` protects them."""
    key = f"/state/keys/{scenario.name}"
    leader, other, lagging = scenario.together(lambda: [trio.leader(), *trio.followers()])
    proxy = scenario.proxy(leader)
    client = scenario.connect([proxy.url], timeout=120_000)

    scenario.together(lagging.kill)
    client.call("set", key=scenario.name, value="new")
    written_at = trio.call("GET", key)["rev"]
    scenario.together(lambda: (leader.pause(), other.pause(), lagging.start()))

    def misses_the_write():
        answer = lagging.request("GET", f"/api/v1{key}?consistency=stale")
        return answer and answer.status == 404

    until("a stale read that misses the write", misses_the_write)
    proxy.make_reads_stale()
    proxy.point_to(lagging)
    client.begin("get", key=scenario.name)
    reads = until("the read", lambda: proxy.requests("GET", key))
    scenario.together(trio.heal)

    assert client.result() == {"value": "new", "version": 1}
    # Without the header, the read could still succeed if the node caught up first.
    assert int(reads[0].headers.get("orc-min-index", 0)) >= written_at


def test_a_read_sees_the_write_of_another_client(scenario, trio):
    client = scenario.connect([trio.followers()[0].url])
    assert client.call("get", key=scenario.name) is None
    for version in range(1, 4):
        trio.call("PUT", f"/state/keys/{scenario.name}", {"value": version})
        assert client.call("get", key=scenario.name) == {"value": version, "version": version}


@pytest.fixture
def fresh(tmp_path):
    with Cluster(tmp_path) as cluster:
        yield cluster


def test_a_client_that_outlives_its_cluster_reads_from_the_next_one(scenario, single, fresh):
    proxy = scenario.proxy(single.nodes[0])
    client = scenario.connect([proxy.url])
    for count in range(80):
        client.call("set", key=scenario.name, value=count)
    proxy.point_to(fresh.nodes[0])

    assert client.call("get", key=scenario.name) is None
    client.call("set", key=scenario.name, value="new")
    assert client.call("get", key=scenario.name) == {"value": "new", "version": 1}
    task_id = client.call("schedule", name="idle", action="idle", payload=None)
    client.call("cancelTask", id=task_id)
    assert client.call("waitTask", id=task_id) == "cancelled"
