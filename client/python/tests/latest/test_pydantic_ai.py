"""The agent loop of the real pydantic-ai makes five calls of its model and three refunds, whatever interrupts it."""

from collections import Counter

import pytest
import refund_agent
from real_node import PATIENCE, until
from worker_process import Ledger, WorkerProcess

from orc import OrchestratorSync
from orc.testing import FunctionRun

TICKET = {"text": "All three orders arrived broken."}
WORK = {"model": 5, "mailed 1": 1} | {f"{action} {order}": 1 for action in ("found", "refunded") for order in (1, 2, 3)}
ANSWER = {"answer": "refunded 1, refunded 2, refunded 3"}


@pytest.fixture
def ledger(tmp_path, monkeypatch):
    monkeypatch.setenv("LEDGER", str(tmp_path / "ledger"))
    return Ledger()


def test_the_loop_is_deterministic(ledger):
    run = FunctionRun(refund_agent.support, TICKET)
    assert [each.prompt for each in run.questions] == ["Refund order 1?", "Refund order 2?"]
    for order in (2, 1, 3):
        run.approve(prompt=f"order {order}")
    assert (run.result(), Counter(ledger.lines)) == (ANSWER, WORK)


def test_the_loop_survives_kills_of_its_worker_and_of_the_leader(trio, ledger):
    def approval(order):
        """Waits until the function has parked with this question. A kill then interrupts no step."""
        found = until(lambda: [each for each in orc.approvals.list() if f"order {order}" in each.request["prompt"]])
        until(lambda: next(iter(orc.tasks.list(run_id=run.id))).status != "running")
        return found[0].id

    def leader():
        return trio[until(lambda: orc.request("GET", "/cluster")["leader"])]

    urls = [node.url for node in trio.values()]
    with (
        OrchestratorSync(urls, timeout=PATIENCE) as orc,
        WorkerProcess(refund_agent, "support", urls, ledger) as worker,
    ):
        # However slow an election is, the worker keeps its attempt, and the outcome of its refund stays known.
        orc.request("PUT", "/cluster/config", {"components": {"disconnectGrace": "10m"}})
        run = orc.runs.start(refund_agent.support.definition, TICKET)
        first = approval(1)
        worker.kill_and_restart()
        orc.approvals.approve(first)
        until(lambda: "refunded 1" in ledger.lines)
        # The result of this refund, and the steps after the next approval, are written while the leader changes.
        killed = leader()
        killed.__exit__()
        orc.approvals.approve(approval(2))
        third = approval(3)
        worker.kill_and_restart()
        killed.__enter__()
        orc.approvals.approve(third)
        leader().__exit__()
        assert run.result(PATIENCE) == ANSWER
    assert Counter(ledger.lines) == WORK
