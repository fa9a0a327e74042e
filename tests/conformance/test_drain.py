"""On SIGTERM, a worker finishes its attempts, starts no others, and exits with 0."""

from worker import COMPLETED_ONCE


def test_an_idle_worker_exits(scenario, single):
    worker = scenario.worker(single)
    worker.await_status("connected")
    worker.terminate()
    assert worker.exit_code() == 0


def test_a_running_task_completes_and_no_other_starts(scenario, single):
    worker = scenario.worker(single)
    held = worker.hold()
    worker.terminate()
    worker.await_status("draining")
    later = worker.schedule("echo", "a slot is free")
    held.release()
    assert worker.exit_code() == 0
    assert held.outcome() == COMPLETED_ONCE
    assert (later.get()["status"], later.get()["attempts"]) == ("queued", 0)


def test_a_worker_without_a_connection_stays_until_its_result_is_accepted(scenario, single):
    proxy = scenario.proxy(single.nodes[0])
    worker = scenario.worker(single, [proxy.url])
    held = worker.hold()
    proxy.point_to(None)
    worker.terminate()
    held.release()
    proxy.point_to(single.nodes[0])
    assert worker.exit_code() == 0
    assert held.outcome() == COMPLETED_ONCE
