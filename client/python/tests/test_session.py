"""The worker's side of the protocol, against a mock that does what a real node rarely does."""

import asyncio
import logging
import sys
import threading
import time

import pytest
from mock_http import answer
from mock_session import MockCluster
from real_node import PATIENCE, until

from orc import OrcError, TaskError, UsageError, Worker, message, task
from orc._worker import attempts, link
from orc._worker.outbox import Outbox


@pytest.fixture
def cluster():
    started = MockCluster()
    yield started
    started.close()


ATTEMPT = {"taskId": "task_1", "token": 5}
COMPLETE = {"type": "complete", **ATTEMPT, "output": 1, "inTime": True}


@task("echo")
async def echo(payload):
    return payload


@task("endless")
async def endless(_, ctx):
    ctx.heartbeat()
    try:
        await asyncio.Event().wait()
    finally:
        ctx.log(f"stopped: {ctx.cancelled}")


@pytest.mark.parametrize("verdict", ["accepted", "refused"])
def test_a_result_is_resent_until_the_node_answers(cluster, verdict):
    session = cluster.start(echo).welcome()
    session.send("task", **ATTEMPT, action="echo", payload=1)
    assert session.receive() == COMPLETE
    session.send("retry", **ATTEMPT, retryAfter=1)
    assert session.receive() == COMPLETE
    session.socket.close()

    session = cluster.accept().welcome()
    assert (session.hello["held"], session.receive()) == ([ATTEMPT], COMPLETE)
    session.send(verdict, **ATTEMPT)
    session.send("bye", reason="shutdown")
    assert cluster.accept().hello["held"] == []


def test_an_unanswered_result_is_resent(cluster, monkeypatch):
    monkeypatch.setattr(attempts, "ANSWER_TIMEOUT", 0.01)
    session = cluster.start(echo).welcome()
    session.send("task", **ATTEMPT, action="echo", payload=1)
    assert [session.receive(), session.receive()] == [COMPLETE, COMPLETE]


def test_a_running_attempt_survives_its_session_and_starts_once(cluster):
    session = cluster.start(endless).welcome()
    session.send("task", **ATTEMPT, action="endless")
    assert session.receive() == {"type": "heartbeat", "attempts": [ATTEMPT]}
    session.send("bye", reason="a reason of the future")

    session = cluster.accept().welcome()
    assert session.hello["held"] == [ATTEMPT]
    session.send("task", **ATTEMPT, action="endless")
    session.sync()
    session.send("cancel", **ATTEMPT, reason="enough")
    # The handler's thread may log before the heartbeat is sent.
    heartbeat, log = sorted((session.receive() for _ in range(2)), key=lambda message: message["type"])
    assert heartbeat == {"type": "heartbeat", "attempts": [ATTEMPT], "inTime": False}
    assert [line["text"] for line in log["lines"]] == ["stopped: True"]
    assert session.receive()["error"] == {"code": "CANCELLED", "message": "enough", "retryable": False}


def test_a_newer_attempt_stops_the_older_one(cluster):
    session = cluster.start(endless, echo, slots=1).welcome()
    session.send("task", taskId="task_1", token=4, action="endless")
    assert session.receive()["type"] == "heartbeat"
    session.send("task", **ATTEMPT, action="echo", payload=1)
    *logs, result = (session.receive() for _ in range(3))
    assert [log["lines"][0]["text"] for log in logs if log["token"] == 4] == ["stopped: True"]
    assert result == COMPLETE


@pytest.mark.parametrize(
    ("type", "fields", "code"),
    [
        ("cancel", {"reason": "of an unknown attempt"}, "CANCELLED"),
        ("task", {"action": "other"}, "ACTION_UNKNOWN"),
        # The time of this cluster is far from the time of the machine.
        ("task", {"action": "sleep", "deadline": 1010}, "TASK_TIMEOUT"),
    ],
)
def test_an_attempt_that_cannot_complete_fails(cluster, type, fields, code):
    session = cluster.start(task("sleep")(lambda _, ctx: ctx.sleep("1h"))).welcome()
    session.send(type, **ATTEMPT, **fields)
    assert session.receive()["error"]["code"] == code


def test_deadlines_are_in_the_time_of_the_cluster(cluster):
    session = cluster.start(task("left")(lambda _, ctx: ctx.time_left)).welcome()
    session.send("task", **ATTEMPT, action="left", deadline=3_601_000)
    assert 3600 - PATIENCE < session.receive()["output"] <= 3600


def test_a_failure_carries_its_pause_and_its_output(cluster):
    @task("fail")
    def fail(_):
        raise TaskError("LATER", "not now", retry_after="7s", output={"rows": 1})

    session = cluster.start(fail).welcome()
    session.send("task", **ATTEMPT, action="fail")
    failure = session.receive()
    assert (failure["retryAfter"], failure["output"]) == (7000, {"rows": 1})


def test_unknown_messages_are_ignored_and_heartbeats_are_sent(cluster):
    session = cluster.start().welcome(interval=30)
    session.socket.send('{"type":"novel"}\n\nnot json\n[]\n{"type":"task"}')
    assert [session.receive(), session.receive()] == [{"type": "heartbeat"}] * 2


def test_a_node_that_answers_no_ping_is_left(cluster, monkeypatch):
    monkeypatch.setattr(link, "PONG_TIMEOUT_MIN", 0.01)
    session = cluster.start()
    monkeypatch.setattr(session.socket.protocol, "recv_frame", lambda _: None)
    session.welcome(interval=30)
    assert cluster.accept().hello["type"] == "hello"


def test_a_node_with_a_backlog_is_kept_while_it_sends_pings(cluster, monkeypatch):
    monkeypatch.setattr(link, "PONG_TIMEOUT_MIN", 0.5)
    session = cluster.start()
    monkeypatch.setattr(session.socket.protocol, "recv_frame", lambda _: None)
    session.welcome(interval=30)
    for _ in range(50):
        session.socket.ping()
        time.sleep(0.02)
    assert session.socket.protocol.close_code is None
    assert cluster.accept().hello["type"] == "hello"


def test_dropped_log_lines_are_reported(cluster):
    @task("flood")
    async def flood(_, ctx):
        for _ in range(100):
            ctx.log("x" * 20_000 + "!")

    session, lines = cluster.start(flood).welcome(), []
    session.send("task", **ATTEMPT, action="flood")
    while (received := session.receive())["type"] == "log":
        lines += received["lines"]
    *kept, notice = lines
    assert {line["text"] for line in kept} == {"x" * 16_384 + "…", "…" + "x" * 2047 + "!"}
    assert (notice["stream"], int(notice["text"].split()[0])) == ("system", 200 - len(kept))


def test_a_flood_drops_no_line_of_a_quiet_attempt():
    async def sent():
        outbox = Outbox()
        for _ in range(200):
            outbox.log(("noisy", 1), "stdout", "x" * 10_000)
        outbox.log(("quiet", 2), "stdout", "the cause")
        return b"".join(await outbox.frames())

    frames = asyncio.run(sent())
    assert b"the cause" in frames
    assert frames.count(b"were dropped") == 1


def test_a_drain_continues_in_the_next_session(cluster):
    session = cluster.start(echo, drain_timeout=PATIENCE).welcome()
    session.send("task", **ATTEMPT, action="echo", payload=1)
    assert session.receive() == COMPLETE
    cluster.worker.stop()
    assert session.receive() == {"type": "drain"}
    session.socket.close()
    session = cluster.accept().welcome()
    assert [session.receive(), session.receive()] == [COMPLETE, {"type": "drain"}]
    session.send("accepted", **ATTEMPT)


def test_an_unauthorized_worker_gives_up_only_for_a_problem(cluster):
    cluster.start().welcome().send("bye", reason="unauthorized")
    cluster.accept().send("bye", reason="unauthorized", problem={"code": "FORBIDDEN", "status": 403})
    assert until(lambda: cluster.errors) == ["FORBIDDEN"]


def test_a_redirect_is_not_followed(cluster, mock):
    other = mock(answer())
    redirecting = mock(answer(b"", 307, location=other.url.replace("http", "ws")))
    session = cluster.start(nodes=[redirecting.url, cluster.url], token="secret", follow_leader=False)
    assert (session.headers["authorization"], len(redirecting.requests), other.requests) == ("Bearer secret", 1, [])


def test_a_worker_outlasts_the_errors_of_a_proxy_but_not_its_lack_of_websockets(mock):
    proxy = mock(answer(b"no backend", 404), answer(b"", 502), answer(b"", 426))
    with pytest.raises(OrcError, match="does not forward WebSockets"):
        Worker(nodes=proxy.url).run()
    assert len(proxy.requests) == 3


def test_a_proxy_that_refuses_for_a_while_ends_no_attempt(cluster):
    session = cluster.start(echo, follow_leader=False).welcome()
    session.send("task", **ATTEMPT, action="echo", payload=1)
    assert session.receive() == COMPLETE
    cluster.refusals += [401, 403, 426]
    session.socket.close()
    assert (cluster.accept().hello["held"], cluster.refusals) == ([ATTEMPT], [])


def test_an_expired_token_ends_no_running_attempt(cluster):
    session = cluster.start(endless, follow_leader=False).welcome()
    session.send("task", **ATTEMPT, action="endless", payload=1)
    assert session.receive()["type"] == "heartbeat"
    cluster.refusal_body = '{"status": 401, "code": "UNAUTHENTICATED", "detail": "expired", "retryable": false}'
    cluster.refusals.append(401)
    session.socket.close()
    assert (cluster.accept().hello["held"], cluster.refusals) == ([ATTEMPT], [])


def test_run_leaves_the_event_loop_of_the_thread_alone(cluster):
    cluster.worker = worker = Worker(nodes=cluster.url)

    async def inside_a_loop():
        with pytest.raises(UsageError, match="serve"):
            worker.run()

    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    try:
        loop.run_until_complete(inside_a_loop())
        worker.stop()
        worker.run()
        assert asyncio.get_event_loop() is loop
    finally:
        asyncio.set_event_loop(None)
        loop.close()


def deliver(session, *tokens):
    """The first digit of a token is the round, and the second is the number of the message."""
    for token in tokens:
        round, number = divmod(token, 10)
        session.send("durable", messageId=f"m{number}", messageType="note", payload=number, token=token, round=round)


@pytest.fixture
def notes(cluster):
    """A session whose worker records durable messages. Each one waits for a permit."""
    seen, permits = [], threading.Semaphore(0)

    @message("note")
    def note(number):
        seen.append(number)
        permits.acquire(timeout=PATIENCE)

    yield cluster.start(messages=[note]).welcome(), seen, permits
    permits.release(9)


def test_a_message_that_is_delivered_again_is_processed_once(notes):
    session, seen, permits = notes
    deliver(session, 11, 12, 21, 22)
    session.sync()
    permits.release(2)
    assert ([session.receive()["token"] for _ in range(3)], seen) == ([11, 21, 22], [1, 2])


def test_a_stale_ack_skips_the_rest_of_its_round(notes):
    session, seen, permits = notes
    permits.release(9)
    deliver(session, 11)
    assert session.receive() == {"type": "ack", "messageId": "m1", "token": 11}
    session.send("settled", messageId="m1", token=11, stale=True)
    deliver(session, 12, 21, 22)
    assert ([session.receive()["token"] for _ in range(2)], seen) == ([21, 22], [1, 2])


def test_a_message_of_an_earlier_session_is_acknowledged_with_its_new_token(cluster, notes):
    session, seen, permits = notes
    deliver(session, 11)
    session.send("bye", reason="shutdown")
    session = cluster.accept().welcome()
    deliver(session, 21)
    session.sync()
    permits.release()
    assert (session.receive()["token"], seen) == (21, [1])


def test_a_coroutine_that_blocks_its_heartbeats_causes_a_warning(cluster, caplog):
    @task("block")
    async def block(_, ctx):
        for _ in range(3):
            time.sleep(0.2)  # noqa: ASYNC251
            ctx.heartbeat()

    cluster.start(block).welcome().send("task", **ATTEMPT, action="block", heartbeatTimeout=400)
    until(lambda: "the event loop was blocked" in caplog.text)


def logs_until_results(session, count):
    logs = {}
    while count:
        received = session.receive()
        count -= received["type"] == "complete"
        for line in received.get("lines", ()):
            logs.setdefault(received["taskId"], []).append(f"{line['stream']} {line['text']}")
    return logs


def test_concurrent_handlers_print_and_log_into_their_own_tasks(cluster, capsys):
    logger, both = logging.getLogger("printing"), threading.Barrier(2)
    original, handler = sys.stderr, logging.StreamHandler(sys.stderr)
    logger.addHandler(handler)

    def work(name):
        print(name, end=" ")
        both.wait(PATIENCE)
        print("began")
        logger.warning("%s warns", name)
        print("1/2\r2/2", end="\r")

    @task("blocking")
    def blocking(name):
        work(name)

    @task("awaiting")
    async def awaiting(name):
        await asyncio.to_thread(work, name)

    session, names = cluster.start(blocking, awaiting).welcome(), ("blocking", "awaiting")
    for name in names:
        session.send("task", taskId=name, token=1, action=name, payload=name)
    print("of no task")
    logs = logs_until_results(session, 2)
    cluster.close()
    logger.removeHandler(handler)
    assert logs == {name: [f"stdout {name} began", f"stderr {name} warns", "stdout 2/2"] for name in names}
    assert capsys.readouterr().out.count("began") == 2
    assert handler.stream is sys.stderr is original


def test_output_stays_out_of_the_log_on_request(cluster):
    session = cluster.start(task("print")(lambda text: print(text)), capture_output=False).welcome()
    session.send("task", **ATTEMPT, action="print", payload="private")
    assert logs_until_results(session, 1) == {}
