"""A write takes effect once, however often it is sent."""

import pytest


def workflow(name):
    """A workflow whose run ends without a worker."""
    return {"name": name, "inputs": {"text": {"type": "string"}}, "steps": [{"id": "only", "wait": 1}]}


class Set:
    op = "set"

    def fields(self, name, text):
        return {"key": name, "value": text}

    def effects(self, cluster, name):
        versions = cluster.call("GET", f"/state/keys/{name}/versions")["items"]
        return [{"version": each["version"]} for each in versions]


class Schedule:
    op = "schedule"

    def fields(self, name, text):
        return {"name": name, "action": name, "payload": text}

    def effects(self, cluster, name):
        return [task["id"] for task in cluster.call("GET", f"/tasks?action={name}")["items"]]


class Start:
    op = "start"

    def fields(self, name, text):
        return {"workflow": workflow(name), "inputs": {"text": text}}

    def effects(self, cluster, name):
        return [run["id"] for run in cluster.call("GET", f"/runs?workflow={name}")["items"]]


# The `effects` of a write are what the cluster has stored, in the form in which the driver answers.
each_write = pytest.mark.parametrize("write", [Set(), Schedule(), Start()], ids=lambda write: write.op)


@each_write
def test_a_write_whose_answer_is_lost_has_one_effect(scenario, single, write):
    proxy = scenario.proxy(single.nodes[0])
    client = scenario.connect([proxy.url])
    proxy.lose_next_answer()
    answer = client.call(write.op, **write.fields(scenario.name, "a"))
    assert proxy.fault_count == 1
    assert write.effects(single, scenario.name) == [answer]


def test_a_conditional_write_does_not_conflict_with_its_own_first_try(scenario, trio):
    proxy = scenario.proxy(trio.nodes[0])
    client = scenario.connect([proxy.url, trio.nodes[1].url])
    trio.call("PUT", f"/state/keys/{scenario.name}", {"value": 1})
    proxy.lose_next_answer()
    assert client.call("set", key=scenario.name, value=2, ifVersion=1) == {"version": 2}
    assert proxy.fault_count == 1


@each_write
def test_equal_writes_without_a_key_have_two_effects(scenario, single, write):
    client = scenario.connect(single.urls)
    for _ in range(2):
        client.call(write.op, **write.fields(scenario.name, "a"))
    assert len(write.effects(single, scenario.name)) == 2


@each_write
def test_the_callers_key_counts_across_clients_and_for_one_body(scenario, single, write):
    def fields(text):
        return {**write.fields(scenario.name, text), "idempotencyKey": f"order 7/{scenario.name}"}

    answer = scenario.connect(single.urls).call(write.op, **fields("a"))
    client = scenario.connect(single.urls)
    assert client.call(write.op, **fields("a")) == answer
    error = client.error_of(write.op, **fields("b"))
    assert (error["code"], error["status"], error["retryable"]) == ("IDEMPOTENCY_KEY_REUSED", 422, False)
    assert write.effects(single, scenario.name) == [answer]


def test_a_message_whose_reply_is_lost_is_not_sent_again(scenario, single):
    """The cluster does not record such a message, so a second try would run its handler twice."""
    worker = scenario.worker(single)
    worker.await_status("connected")
    proxy = scenario.proxy(single.nodes[0])
    client = scenario.connect([proxy.url])
    proxy.lose_next_answer()
    assert client.error_of("send", component=worker.id, type="echo", payload=1)["code"] == "UNREACHABLE"
    assert len(proxy.requests("POST")) == 1
