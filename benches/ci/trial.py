"""One measurement of a workload, with a new node and a new worker. It uses only the public interfaces of `orc`."""

import time
from collections.abc import Callable, Iterator
from pathlib import Path
from shlex import quote
from typing import Any, NamedTuple

from machine import peak_mib
from nodes import Cluster
from processes import Failed, Processes

from ci import network
from ci.commands import WITHIN_S, expect, shell
from ci.report import Figure
from ci.repository import Repository

SLOTS = 8


class Cost(NamedTuple):
    seconds: float
    megabytes: float


class Trial:
    def __init__(self, processes: Processes, binary: Path, *, is_orc_first: bool) -> None:
        self.processes, self.folder, self.is_orc_first = processes, processes.folder, is_orc_first
        self.cluster = Cluster(processes, binary=binary)
        self.cluster.key = self.folder / "cluster.pem"
        self.cluster.start()
        self.call = self.cluster.call
        self.agent = self.folder / "agent.sh"
        self._worker_peaks: list[float] = []
        self._start_worker()

    def replace_worker(self) -> None:
        """The new worker has an empty disk."""
        self._worker_peaks.append(peak_mib(self._worker_pid))
        self.processes.stop([self._worker])
        self._start_worker()

    def _start_worker(self) -> None:
        self._worker = f"worker-{len(self._worker_peaks) + 1}"
        flags = ["--allow=run,agent", f"--agent=script=sh {quote(str(self.agent))}", f"--slots={SLOTS}"]
        self._worker_pid = self.cluster.start_worker(self._worker, *flags, "--workspaces", self.folder / self._worker)
        self.run([{"id": "ready", "run": "true"}])

    def run(self, steps: object) -> dict[str, Any]:
        """Runs a workflow without a repository, and returns its steps."""
        return self.completed(self.start(steps))

    def start(self, steps: object) -> str:
        definition = {"name": "bench", "workspace": True, "defaults": {"retry": 1}, "steps": steps}
        return str(self.call("POST", "/runs", {"definition": definition})["runId"])

    def connect(self, repository: Repository) -> str:
        """Returns the first run of `main`. No poll falls within the trial."""
        self.cluster.orc("repo", "add", repository.origin, "--name=app", "--poll=1h", "--grant-actions=agent")
        return self._run_of(self.call("GET", "/repos/app/deliveries")["items"][-1])

    def notify(self, branch: str = "main") -> str:
        """Reports a push, and returns its run."""
        return self._run_of(self.call("POST", "/repos/app/runs", {"ref": branch}))

    def _run_of(self, delivery: Any) -> str:
        def handled() -> Any:
            items = self.call("GET", "/repos/app/deliveries")["items"]
            return next((item for item in items if item["id"] == delivery["id"] and item["result"] != "pending"), None)

        if delivery["result"] == "pending":
            delivery = self.processes.wait_for("the delivery", handled, WITHIN_S, every=0.2)
        expect(f"the number of runs of {delivery}", len(delivery["runs"]), 1)
        return str(delivery["runs"][0])

    def completed(self, run: str) -> dict[str, Any]:
        """Waits for the run without polling, and returns its steps by id."""

        def ended() -> Any:
            view = self.call("GET", f"/runs/{run}/wait")
            return view if view["endedAt"] else None

        view = self.processes.wait_for("the run", ended, WITHIN_S)
        if view["status"] != "completed":
            log = self.cluster.orc("runs", "logs", run, "--tail=10")
            raise Failed(f"the run is {view['status']}: {view['error']}\n{log}")
        return {step["id"]: step for step in view["steps"]}

    def lines(self, run: str) -> Iterator[Any]:
        page: Any = {"more": True, "next": ""}
        while page["more"]:
            page = self.call("GET", f"/runs/{run}/logs?limit=5000" + (page["next"] and f"&from={page['next']}"))
            yield from page["items"]

    def beside(self, script: str, start: Callable[[], str]) -> tuple[dict[str, Any], Cost, Cost]:
        """Executes a run and a script in turn. Returns the steps, the run's cost and the script's cost.

        The run's time is that of its step `timed`.
        """
        plain = None if self.is_orc_first else self.plain(script)
        before = network.megabytes()
        steps = self.completed(start())
        ours = Cost(steps["timed"]["durationMs"] / 1000, network.megabytes() - before)
        return steps, ours, plain or self.plain(script)

    def plain(self, script: str) -> Cost:
        before, began = network.megabytes(), time.monotonic()
        shell(self.folder, script)
        return Cost(time.monotonic() - began, network.megabytes() - before)

    def memory(self) -> Iterator[Figure]:
        yield Figure("node", "MiB", peak_mib(self.cluster.nodes[0].process.pid))
        yield Figure("worker", "MiB", max([*self._worker_peaks, peak_mib(self._worker_pid)]))
