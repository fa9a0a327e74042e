"""One node of `orc` or of Restate, with its Python worker."""

# The shared cluster code has no type annotations. Check this file with --follow-imports=silent.
# mypy: allow-untyped-calls

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bench_growth import LIMITS, MeasuredCluster
from peers import install, servers
from processes import Processes, call

PROGRAMS = Path(__file__).resolve().parent
LIBRARY = install.ROOT / "client" / "python" / "src"
WITHIN_S = 300


class Orc:
    def __init__(self, processes: Processes, binary: Path, python: Path) -> None:
        self.processes = processes
        self.cluster = MeasuredCluster(processes, binary=binary)
        self.cluster.start()
        self.cluster.call("PUT", "/cluster/config", LIMITS)
        variables = {**self.cluster.variables(), "PYTHONPATH": str(LIBRARY)}
        self.worker_pid = processes.start("worker", [python, PROGRAMS / "orc_worker.py"], variables).pid
        processes.wait_for("the worker to connect", lambda: self.cluster.call("GET", "/components")["items"])

    @property
    def server_pid(self) -> int:
        return self.cluster.nodes[0].process.pid

    def run_steps(self, count: int) -> Any:
        """Returns the result of a function with this many steps."""
        start = {"workflow": "steps", "inputs": {"count": count}}
        run = self.cluster.call_first("POST", f"/api/v1/runs?wait={WITHIN_S * 1000}", start, WITHIN_S + 5)
        return run["outputs"] if run["status"] == "completed" else run["error"] or run["status"]


class Restate(servers.Restate):
    def __init__(self, processes: Processes, tools: Mapping[str, Path], python: Path, partitions: int) -> None:
        super().__init__(processes, tools, 1, partitions)
        self.python = python
        self.start()
        self.server_pid: int = self.servers["restate-0"].pid
        self.worker_pid = processes.running["restate-service"].pid

    def service_command(self, port: int) -> list[object]:
        return [self.python, PROGRAMS / "restate_service.py", port]

    def run_steps(self, count: int) -> Any:
        """Returns the result of a function with this many steps."""
        return call("POST", f"http://{self.ingress[0]}/Workflow/run", {"count": count}, WITHIN_S)
