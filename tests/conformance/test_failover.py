"""Calls and workers move to another node when theirs fails."""

from machine import free_port
from processes import until
from worker import COMPLETED_ONCE


def dead_address():
    return f"http://127.0.0.1:{free_port()}"


def leader_first(cluster):
    return [cluster.leader(), *cluster.followers()]


def urls(nodes):
    return [node.url for node in nodes]


def test_a_call_skips_a_dead_first_address(scenario, single):
    client = scenario.connect([dead_address(), *single.urls])
    assert client.call("set", key=scenario.name, value="a") == {"version": 1}
    assert client.call("get", key=scenario.name) == {"value": "a", "version": 1}


def test_a_client_stays_with_the_node_that_answered(scenario, single):
    first, second = scenario.proxy(single.nodes[0]), scenario.proxy(single.nodes[0])
    first.point_to(None)
    client = scenario.connect([first.url, second.url])
    client.call("set", key=scenario.name, value=1)
    first.point_to(single.nodes[0])
    client.call("set", key=scenario.name, value=2)
    assert (len(first.requests("PUT")), len(second.requests("PUT"))) == (0, 2)


def test_a_call_ends_at_its_deadline_if_no_node_answers(scenario):
    client = scenario.connect([dead_address(), dead_address()], timeout=500)
    error = client.error_of("set", key=scenario.name, value=1)
    assert (error["code"], error["status"], error["retryable"]) == ("UNREACHABLE", None, True)


def test_a_call_leaves_a_frozen_node(scenario, trio):
    leader, follower, _ = scenario.together(lambda: leader_first(trio))
    client = scenario.connect([leader.url, follower.url])
    assert client.call("set", key=scenario.name, value=1) == {"version": 1}
    scenario.together(leader.pause)
    assert client.call("set", key=scenario.name, value=2) == {"version": 2}


def test_writes_continue_when_the_leader_is_killed(scenario, trio):
    nodes = scenario.together(lambda: leader_first(trio))
    client = scenario.connect(urls(nodes))
    for version in range(1, 11):
        client.begin("set", key=scenario.name, value=version)
        if version == 5:
            scenario.together(nodes[0].kill)
        assert client.result() == {"version": version}
    assert client.call("get", key=scenario.name) == {"value": 10, "version": 10}


def test_a_write_is_retried_until_the_cluster_has_a_quorum_again(scenario, trio):
    leader, follower, survivor = scenario.together(lambda: leader_first(trio))
    proxy = scenario.proxy(survivor)
    client = scenario.connect([proxy.url], timeout=120_000)
    scenario.together(lambda: (leader.kill(), follower.kill()))
    client.begin("set", key=scenario.name, value=1)
    until("a second try", lambda: len(proxy.requests("PUT")) >= 2)
    scenario.together(trio.heal)
    assert client.result() == {"version": 1}


def test_a_wait_outlives_its_node(scenario, trio):
    leader, follower, _ = scenario.together(lambda: leader_first(trio))
    proxy = scenario.proxy(leader)
    client = scenario.connect([proxy.url, follower.url])
    task_id = client.call("schedule", name="waits", action=scenario.name, payload=None)
    client.begin("waitTask", id=task_id)
    until("the wait to begin", lambda: proxy.requests("GET", task_id))
    scenario.together(leader.kill)
    trio.call("POST", f"/tasks/{task_id}/cancel", {})
    assert client.result() == "cancelled"


def test_a_worker_skips_a_dead_first_address(scenario, single):
    worker = scenario.worker(single, [dead_address(), *single.urls])
    assert worker.run("echo", 7)["output"] == 7


def test_a_worker_keeps_its_attempt_when_its_node_is_killed(scenario, trio):
    nodes = scenario.together(lambda: leader_first(trio))
    worker = scenario.worker(trio, urls(nodes))
    held = worker.hold()
    scenario.together(nodes[0].kill)
    assert worker.run("echo", 7)["output"] == 7
    held.release()
    assert held.outcome() == COMPLETED_ONCE
