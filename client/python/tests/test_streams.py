"""How streams are parsed, and how they resume."""

import asyncio
import json
import time
from itertools import islice

import pytest
from mock_http import answer, events, hang_up, problem, stay_silent

from orc import EventsCompactedError, OrcError, Orchestrator, UsageError
from orc._core import sse


def event(seq, **fields):
    return f"id: {seq}\ndata: {json.dumps({'seq': seq, 'type': 'a.b', **fields})}\n\n"


def reset(first_seq):
    return f'event: reset\ndata: {{"firstSeq": {first_seq}}}\n\n'


@pytest.mark.parametrize(
    ("stream", "expected"),
    [
        ('id: 7\ndata: {"a":1}\n\n', [("7", "", '{"a":1}')]),
        (": hi\n\nretry: 2000\n\nevent: reset\ndata:5\n\n", [("", "reset", "5")]),
        (
            "data: two\r\ndata:  lines é\u2028\r\n\r\ndata: x\r\rdata: cut",
            [("", "", "two\n lines é\u2028"), ("", "", "x")],
        ),
        ("event: lost\n\ndata: b\nunknown: c\n\n", [("", "", "b")]),
        (": heartbeat\nid: 9\n\n", [("9", "", "")]),
    ],
)
def test_a_stream_may_be_split_at_any_byte(stream, expected):
    data = stream.encode()
    for size in range(1, len(data) + 1):
        parser = sse.Parser()
        frames = [frame for start in range(0, len(data), size) for frame in parser.push(data[start : start + size])]
        assert [(frame.id, frame.event, frame.data.decode()) for frame in frames] == expected


def test_an_endless_line_is_refused():
    with pytest.raises(OrcError, match="DECODE"):
        sse.Parser().push(b"x" * (sse.BYTES_MAX + 1))


def test_a_stream_resumes_on_the_next_node_without_gap_or_duplicate(connect, mock):
    first = mock(events(event(4), "id: 6\n\n", event(7)[:-5]), problem(503, "NO_LEADER"))
    second = mock(problem(500, "INTERNAL"), events(event(4), event(7), event(8)))
    with connect([first.url, second.url]).events.stream(since=3) as stream:
        assert [each.seq for each in islice(stream, 3)] == [4, 7, 8]
    assert (first.headers("last-event-id"), second.headers("last-event-id")) == (["3", "6"], ["6", "6"])


def test_a_quiet_stream_outlasts_the_attempt_timeout(connect, mock):
    quiet = events(lambda: time.sleep(0.7), event(1))
    node = mock(quiet, quiet, quiet, events(event(2)))
    with connect(node.url, attempt_timeout=0.5).events.stream(since=0) as stream:
        assert next(stream).seq == 1


def test_a_gap_is_an_error(connect, mock):
    with pytest.raises(EventsCompactedError) as raised:
        next(connect(mock(events(reset(50), event(50))).url).events.stream(since=3))
    assert raised.value.first_seq == 50


def test_a_stream_ends_at_another_cluster_even_before_its_first_read(connect, mock):
    old, new = answer(event(1).encode(), orc_cluster="old"), answer(event(6).encode(), orc_cluster="new")
    start = answer({"lastSeq": 5}, orc_cluster="old")
    for stream in (
        connect(mock(start, new).url).events.stream(),
        connect(mock(start, new).url).state.watch("a"),
        connect(mock(old, events(event(2)), new).url).events.stream(since=0),
    ):
        with pytest.raises(OrcError, match="CLUSTER_REPLACED"):
            list(stream)


def test_the_events_of_a_run_start_at_the_oldest_kept_one(connect, mock):
    end = event(51, type="workflow.failed", subject="run_1")
    node = mock(
        answer({"status": "running", "rev": 9}), answer({"lastSeq": 52}), events(reset(50), event(50), end, event(52))
    )
    assert [each.seq for each in connect(node.url).runs.handle("run_1").events()] == [50, 51]


@pytest.mark.parametrize(
    ("older", "start"),
    [(answer({"items": [{"seq": 98_001, "rev": 8}]}), "98001"), (problem(410, "EVENTS_COMPACTED"), "0")],
)
def test_the_events_of_a_run_do_not_make_the_node_scan_all_older_ones(connect, mock, older, start):
    run, newest = answer({"status": "running", "rev": 9}), answer({"lastSeq": 100_000})
    node = mock(run, newest, answer({"items": [{"seq": 99_001, "rev": 9}]}), older, events(event(98_500)))
    with connect(node.url).runs.handle("run_1").events() as stream:
        assert next(stream).seq == 98_500
    assert node.headers("last-event-id")[-1] == start


def test_a_stream_does_not_end_silently_after_a_cancelled_read(mock):
    async def main():
        async with Orchestrator(mock(stay_silent).url) as orc, orc.events.stream(since=0) as stream:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(stream.__anext__(), 0.2)
            with pytest.raises(UsageError, match="open a new stream"):
                await stream.__anext__()

    asyncio.run(main())


def test_a_refusal_ends_a_stream(connect, mock):
    stream = connect(mock(events(event(1)), problem(401, "UNAUTHENTICATED")).url).events.stream(since=0)
    assert next(stream).seq == 1
    with pytest.raises(OrcError, match="UNAUTHENTICATED"):
        next(stream)


def test_a_stream_that_never_opens_has_a_deadline(connect, mock):
    with pytest.raises(OrcError, match="UNREACHABLE"):
        next(connect(mock(hang_up).url, timeout=0.1).events.stream(since=0))


def test_a_log_resumes_at_its_cursor_and_ends(connect, mock):
    def page(text, **fields):
        return f"data: {json.dumps({'items': [{'text': text}], 'next': f'after-{text}', **fields})}\n\n"

    node = mock(events(page("a")), events(page("b", ended=True)))
    assert [line.text for line in connect(node.url).tasks.handle("task_1").logs(follow=True)] == ["a", "b"]
    assert node.headers("last-event-id") == [None, "after-a"]
