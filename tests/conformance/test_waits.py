"""Any number of waits share a few connections, and delay neither each other nor other calls."""

import time

import pytest

from nodes import Cluster
from processes import PATIENCE

CONNECTIONS_MAX = 16
CHANNEL, SHARED_WAIT = "/api/v1/calls", "/api/v1/wait"


@pytest.fixture(scope="module")
def crowded(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("crowded")) as cluster:
        yield cluster


def schedule(cluster, count, **fields):
    """Returns the ids of tasks that no worker takes."""
    tasks = [{"name": "idle", "action": "idle", **fields}] * count
    batches = (cluster.call("POST", "/tasks", tasks[start : start + 1000]) for start in range(0, count, 1000))
    return [task["taskId"] for batch in batches for task in batch["tasks"]]


@pytest.mark.parametrize(
    ("count", "hidden"),
    [(10_000, []), (50, [CHANNEL]), (50, [CHANNEL, SHARED_WAIT])],
    ids=["ten thousand", "without WebSockets", "on an older node"],
)
def test_many_waits_use_few_connections_and_starve_nothing(scenario, crowded, count, hidden):
    endless = scenario.together(lambda: schedule(crowded, count))
    if scenario.name.startswith("python-sync"):
        # Each wait needs a thread, and thousands of them would starve the other tests on the machine.
        endless = endless[:600]
    [gate] = scenario.together(lambda: schedule(crowded, 1))
    ending = scenario.together(lambda: schedule(crowded, 50, dependencies=[gate]))
    proxy = scenario.proxy(crowded.nodes[0])
    proxy.hide(*hidden)
    client = scenario.connect([proxy.url])
    scenario.stop_client_afterwards()
    client.call("beginWaits", ids=endless + ending)

    assert client.call("set", key=scenario.name, value=1) == {"version": 1}
    run_id = client.call("start", workflow={"name": "short", "steps": [{"wait": 100}]}, inputs={})
    assert client.call("waitRun", id=run_id) == "completed"
    assert client.error_of("waitTask", id="task_missing")["code"] == "NOT_FOUND"

    scenario.together(lambda: crowded.call("POST", f"/tasks/{gate}/cancel", {}))
    assert dict(client.call("nextEnd") for _ in ending) == dict.fromkeys(ending, "failed")
    assert client.call("waitTask", id=gate) == "cancelled"
    assert proxy.connection_peak <= CONNECTIONS_MAX
    if SHARED_WAIT not in hidden:
        assert not proxy.requests("GET", f"{endless[-1]}/wait?timeout=0"), "a wait must not poll"


def test_many_waits_give_up_together_when_no_node_answers(scenario, crowded):
    """In turns of a few, these waits would need minutes to use up their timeouts."""
    ids = scenario.together(lambda: schedule(crowded, 200))
    proxy = scenario.proxy(crowded.nodes[0])
    proxy.hide(CHANNEL)
    client = scenario.connect([proxy.url], timeout=8000)
    scenario.stop_client_afterwards()
    client.call("get", key=scenario.name)
    client.call("beginWaits", ids=ids)
    proxy.point_to(None)
    deadline = time.monotonic() + PATIENCE
    # The waits that have a long poll of their own keep trying for its duration.
    for _ in ids[CONNECTIONS_MAX:]:
        assert client.call("nextEnd")[1] == "UNREACHABLE"
        assert time.monotonic() < deadline
