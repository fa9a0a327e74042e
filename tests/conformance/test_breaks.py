"""A broken connection stops no handler and changes no result."""

import re
import time
from urllib.parse import parse_qs, urlsplit

import pytest

from nodes import Cluster
from processes import until
from worker import COMPLETED_ONCE

TIMEOUT_MS = 4000
PAGE = b"HTTP/1.1 %d Any\r\ncontent-type: text/html\r\nconnection: close\r\ncontent-length: 4\r\n\r\n"


@pytest.fixture(scope="module")
def short_grace(tmp_path_factory):
    settings = {"cluster.components.disconnectGrace": "1s", "cluster.tasks.cancelGrace": "1s"}
    with Cluster(tmp_path_factory.mktemp("short-grace"), settings=settings) as cluster:
        yield cluster


def test_a_worker_names_its_process_and_its_last_session(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    scenario.worker(single, [proxy.url]).run("echo", 7)
    proxy.point_to(single.nodes[0])
    until("a second connection", lambda: len(proxy.requests("GET", "/connect")) >= 2)
    first, second = (parse_qs(urlsplit(each.target).query) for each in proxy.requests("GET", "/connect")[:2])
    assert (list(first), sorted(second)) == (["process"], ["process", "resume"])
    assert re.fullmatch("[0-9a-f]{32}", first["process"][0])
    assert second["process"] == first["process"]


def test_a_worker_keeps_its_attempt_after_a_break_that_outlasts_the_grace(scenario, short_grace):
    proxy = scenario.proxy(short_grace.nodes[0])
    worker = scenario.worker(short_grace, [proxy.url])
    held = worker.hold()
    proxy.point_to(None)
    worker.await_status("disconnected")
    proxy.point_to(short_grace.nodes[0])
    assert worker.run("echo", 7)["output"] == 7
    held.release()
    assert (held.outcome(), held.get()["lost"]) == (COMPLETED_ONCE, 0)


def test_a_result_that_was_ready_in_time_counts_after_the_deadline(scenario, short_grace):
    proxy = scenario.proxy(short_grace.nodes[0])
    held = scenario.worker(short_grace, [proxy.url]).hold(timeout=TIMEOUT_MS)
    proxy.point_to(None)
    held.release()
    time.sleep(TIMEOUT_MS / 1000 + 2)  # the deadline and both grace times must pass without any effect
    proxy.point_to(short_grace.nodes[0])
    assert held.outcome() == COMPLETED_ONCE


def test_a_result_counts_although_its_link_went_silent_before_the_deadline(scenario, short_grace):
    proxy = scenario.proxy(short_grace.nodes[0])
    held = scenario.worker(short_grace, [proxy.url]).hold(timeout=TIMEOUT_MS)
    proxy.go_silent()
    held.release()
    time.sleep(TIMEOUT_MS / 1000 + 2)
    proxy.point_to(short_grace.nodes[0])
    assert held.outcome() == COMPLETED_ONCE


def test_a_stuck_handler_times_out_without_a_grace(scenario, single):
    worker = scenario.worker(single)
    worker.run("echo", 7)
    began = time.monotonic()
    assert worker.run("hang", None, timeout=500, retry={"limit": 1})["error"]["code"] == "TASK_TIMEOUT"
    assert time.monotonic() - began < 4, "the libraries give a handler 5 s to stop"


def test_a_handler_is_stopped_at_its_deadline_during_a_break(scenario, short_grace):
    proxy = scenario.proxy(short_grace.nodes[0])
    worker = scenario.worker(short_grace, [proxy.url])
    held = worker.hold(timeout=TIMEOUT_MS)
    proxy.point_to(None)
    worker.expect("cancelled", held.id)
    proxy.point_to(short_grace.nodes[0])
    assert held.outcome()[1:] == ("TASK_TIMEOUT", 1)


def test_a_task_that_is_lost_on_its_way_is_delivered_again(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    worker = scenario.worker(single, [proxy.url])
    worker.run("echo", 7)
    proxy.cut_before('"hold"')
    held = worker.hold()
    held.release()
    assert (held.outcome(), held.get()["lost"], proxy.fault_count) == (COMPLETED_ONCE, 0, 1)


def test_a_task_that_is_delayed_on_its_way_gets_its_whole_time(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    worker = scenario.worker(single, [proxy.url])
    worker.run("echo", 7)
    proxy.delay('"hold"', 6)
    held = worker.hold(timeout=5000)
    held.release()
    assert (held.outcome(), held.get()["lost"], proxy.fault_count) == (COMPLETED_ONCE, 0, 1)


def test_a_worker_takes_its_task_on_a_link_that_delays_every_order(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    worker = scenario.worker(single, [proxy.url])
    worker.run("echo", 7)
    proxy.delay('"slowly"', 1.5, count=10)
    assert worker.run("echo", "slowly", timeout=15_000)["output"] == "slowly"
    assert proxy.fault_count <= 2


def test_a_worker_outlasts_a_proxy_without_a_backend(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    worker = scenario.worker(single, [proxy.url])
    held = worker.hold()

    def has_tried_twice(count):
        worker.check_running()
        return len(proxy.requests("GET", "/connect")) >= count + 2

    # The third page breaks off before its body.
    for answer in [PAGE % 404 + b"gone", PAGE % 200 + b"soon", PAGE % 200, PAGE % 502 + b"down", b"no HTTP\r\n\r\n"]:
        proxy.answer_itself(answer)
        count = len(proxy.requests("GET", "/connect"))
        until("two more tries", lambda count=count: has_tried_twice(count))
    proxy.point_to(single.nodes[0])
    held.release()
    assert held.outcome() == COMPLETED_ONCE
