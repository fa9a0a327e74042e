"""Keys, names and values arrive as the user wrote them."""

from urllib.parse import quote

import pytest

from streams import EventStream, WatchStream

# Some line readers also split at U+0085 and U+2028.
TEXT = 'a/b c?d#e%2F+&="\\ grüße ключ 😀 \u0085\u2028\r\n\tdata: x'
# The long text spans several network reads, which end in the middle of characters.
VALUES = [
    TEXT,
    "😀ü" * 12_000,
    "",
    0,
    False,
    None,
    [],
    {},
    -1.5,
    2**53 - 1,
    {TEXT: [None], "snake_case": {"camelCase": 1}},
]


def test_a_key_may_have_slashes_and_colons(scenario, single):
    client = scenario.connect(single.urls)
    for key in [f"{scenario.name}/versions", f"/{scenario.name}//a:b/"]:
        client.call("set", key=key, value=key)
        assert single.call("GET", f"/state/keys/{quote(key, safe='')}")["value"] == key
        assert client.call("get", key=key) == {"value": key, "version": 1}


def test_an_invalid_key_reaches_the_node_unchanged(scenario, single):
    """Without escaping, most of these would write another key."""
    client = scenario.connect(single.urls)
    for key in ["a b", "a?b", "a#b", "a%2Fb", "a+b", "a/../b", "a\\b", "grüße😀"]:
        error = client.error_of("set", key=key, value=1)
        assert error["code"] == "BAD_REQUEST"
        assert f"`{key}`" in error["detail"]


def test_values_of_keys_stay_as_they_are(scenario, single):
    client = scenario.connect(single.urls)
    for version, value in enumerate(VALUES, 1):
        client.call("set", key=scenario.name, value=value)
        assert single.call("GET", f"/state/keys/{scenario.name}")["value"] == value
        assert client.call("get", key=scenario.name) == {"value": value, "version": version}


@pytest.mark.parametrize("kind", [EventStream, WatchStream], ids=["events", "watch"])
def test_values_in_streams_stay_as_they_are(scenario, single, kind):
    stream = kind(single, scenario.name)
    stream.open(scenario.connect(single.urls), count=len(VALUES))
    stream.write(VALUES)
    assert stream.read_rest() == VALUES


def test_payloads_and_outputs_stay_as_they_are(scenario, single):
    worker, client = scenario.worker(single), scenario.connect(single.urls)
    for value in VALUES:
        task = worker.run("echo", value)
        assert (task["status"], task.get("output")) == ("completed", value)
        assert client.call("send", component=worker.id, type="echo", payload=value) == value


def test_the_name_and_payload_of_a_task_stay_as_they_are(scenario, single):
    name = "Grüße / 😀 ?#%2F"
    task_id = scenario.connect(single.urls).call("schedule", name=name, action=scenario.name, payload=VALUES)
    task = single.call("GET", f"/tasks/{task_id}")
    assert (task["name"], task["payload"]) == (name, VALUES)
