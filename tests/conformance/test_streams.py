"""A stream delivers each item once and in order, across broken connections and nodes."""

import pytest

from streams import EventStream, WatchStream

each_stream = pytest.mark.parametrize("kind", [EventStream, WatchStream], ids=["events", "watch"])


@each_stream
def test_a_stream_delivers_what_matches_after_its_start(scenario, single, kind):
    stream, other = kind(single, scenario.name), kind(single, f"{scenario.name}-other")
    stream.write(["before"])
    stream.open(scenario.connect(single.urls), count=2)
    other.write(["other"])
    stream.write([1, 2])
    assert stream.read_rest() == [1, 2]


@each_stream
def test_a_stream_resumes_when_its_node_is_killed(scenario, trio, kind):
    nodes = scenario.together(lambda: [trio.leader(), *trio.followers()])
    stream = kind(trio, scenario.name)
    stream.open(scenario.connect([node.url for node in nodes]), count=6)
    stream.write([1, 2, 3])
    assert stream.read(3) == [1, 2, 3]
    scenario.together(nodes[0].kill)
    stream.write([4, 5, 6])
    assert stream.read_rest() == [4, 5, 6]


@each_stream
def test_another_node_delivers_what_was_written_during_an_outage(scenario, trio, kind):
    proxy = scenario.proxy(trio.nodes[0])
    stream = kind(trio, scenario.name)
    stream.open(scenario.connect([proxy.url]), count=5)
    stream.write([1, 2])
    assert stream.read(2) == [1, 2]
    proxy.point_to(None)
    stream.write([3, 4])
    proxy.point_to(trio.nodes[1])
    assert stream.read(2) == [3, 4]
    stream.write([5])
    assert stream.read_rest() == [5]


@each_stream
@pytest.mark.parametrize("values", [["cut here", 2, 3], [1, "cut here", 3]], ids=["first", "later"])
def test_an_item_that_arrives_in_part_is_delivered_whole(scenario, single, kind, values):
    proxy = scenario.proxy(single.nodes[0])
    proxy.cut_before("cut here")
    stream = kind(single, scenario.name)
    stream.open(scenario.connect([proxy.url]), count=3)
    stream.write(values)
    assert stream.read_rest() == values
    assert proxy.fault_count == 1


@each_stream
def test_a_stream_ends_with_an_error_when_its_cluster_is_replaced(scenario, single, trio, kind):
    """In one direction the stream's position is ahead of the new log, and in the other it is behind."""
    proxy = scenario.proxy(single.nodes[0])
    client = scenario.connect([proxy.url])
    for old, new in [(single, trio), (trio, single)]:
        stream = kind(old, scenario.name)
        stream.open(client, count=2)
        stream.write([1])
        assert stream.read(1) == [1]
        proxy.point_to(new.nodes[0])
        error = client.error()
        assert (error["code"], error["retryable"]) == ("CLUSTER_REPLACED", False)
