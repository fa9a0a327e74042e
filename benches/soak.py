"""make soak: runs a cluster with access on at a share of its peak, and restarts the leader and a follower in turn.

Prints the latency, the failed calls, and each node's processor time, memory and disk. Exits with 1 if a call fails or
if the cluster does not keep up with the load.
"""

import argparse
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

from machine import disk_mib, free_ports, resident_mib

SAMPLE_EVERY_S = 5
REPORT_EVERY_S = 60
TIMEOUT_S = 120
RATE_SHARE_MIN = 0.99
# The default of `workflow.maxEndedRuns`. From then on, a node deletes as many runs as it stores.
HISTORY_RUNS = 1_000_000
FILL_MINUTES_MAX = 120
PEAK_SECONDS = 180
PEAK_IN_FLIGHT = 256

T = TypeVar("T")


class Node:
    def __init__(self, cluster: "Cluster", number: int, http: int, peer: int) -> None:
        self.cluster, self.number = cluster, number
        self.address, self.peer = f"127.0.0.1:{http}", f"127.0.0.1:{peer}"
        self.data = cluster.folder / f"node-{number}"
        self.process: subprocess.Popen[bytes] | None = None
        self.started_at = self.earlier_processor_s = self.memory_max_mib = self.disk_max_mib = 0.0

    def start(self) -> None:
        """Returns when the node is ready."""
        first = self.cluster.nodes[0]
        command = [
            *[self.cluster.binary, "server", "--node-id", str(self.number), "--data-dir", str(self.data)],
            *["--listen", self.address, "--peer-listen", self.peer, "--access", "on"],
            *["--cluster-key", str(self.cluster.key), *(["--bootstrap"] if self is first else ["--join", first.peer])],
        ]
        with self.data.with_suffix(".log").open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self.cluster.environment)
        self.started_at = time.monotonic()
        if not wait_for(self.is_ready):
            sys.exit(f"node-{self.number} did not become ready:\n{self.log_tail()}")

    def is_ready(self) -> bool:
        self.running_pid()
        return self.cluster.orc("healthcheck", "--addr", self.address, check=False).returncode == 0

    def running_pid(self) -> int:
        """Ends the test if the node has exited."""
        if not self.process or self.process.poll() is not None:
            sys.exit(f"node-{self.number} exited unexpectedly:\n{self.log_tail()}")
        return self.process.pid

    def restart(self) -> None:
        assert self.process
        self.earlier_processor_s = self.processor_s()
        self.process.terminate()
        if self.process.wait(TIMEOUT_S) != 0:
            sys.exit(f"node-{self.number} did not stop cleanly:\n{self.log_tail()}")
        self.start()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def sample(self) -> tuple[float, float]:
        """Returns the memory and the disk space in MiB."""
        memory, disk = resident_mib(self.running_pid()), disk_mib(self.data)
        self.memory_max_mib, self.disk_max_mib = max(self.memory_max_mib, memory), max(self.disk_max_mib, disk)
        return memory, disk

    def processor_s(self) -> float:
        fields = Path(f"/proc/{self.running_pid()}/stat").read_text().rpartition(")")[2].split()
        return self.earlier_processor_s + (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def log_tail(self) -> str:
        return "\n".join(self.data.with_suffix(".log").read_text(errors="replace").splitlines()[-15:])


class Cluster:
    def __init__(self, binary: str, size: int, cleanup: ExitStack, logs: Path | None) -> None:
        self.binary, self.cleanup = binary, cleanup
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="orc-soak-")))
        if logs:
            cleanup.callback(self.copy_logs, logs)
        self.key = self.folder / "cluster.pem"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("ORC_")}
        self.environment["ORC_CONTEXT"] = "none"
        self.orc("cluster", "key", "new", str(self.key))
        ports = free_ports(2 * size)
        self.nodes = [Node(self, index + 1, ports[index], ports[size + index]) for index in range(size)]
        for node in self.nodes:
            cleanup.callback(node.kill)
            node.start()
        exports = self.orc("--local", str(self.nodes[0].data), "token", "create", "soak", "--role", "admin", "--export")
        self.environment |= dict(word.split("=", 1) for word in shlex.split(exports.stdout) if "=" in word)
        self.environment["ORC_ADDR"] = ",".join(f"https://{node.address}" for node in self.nodes)

    def copy_logs(self, target: Path) -> None:
        target.mkdir(parents=True, exist_ok=True)
        for log in self.folder.glob("*.log"):
            shutil.copy(log, target)
        print(f"the nodes' logs are in {target}")

    def orc(self, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        command = [self.binary, *arguments]
        done = subprocess.run(
            command, env=self.environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )
        if check and done.returncode != 0:
            sys.exit(f"{shlex.join(command)} failed:\n{done.stderr}")
        return done

    def leader(self) -> Node:
        name = wait_for(lambda: json.loads(self.orc("cluster", "status", "-o", "json").stdout).get("leader"))
        if not name:
            sys.exit("the cluster has no leader")
        return next(node for node in self.nodes if name == f"node-{node.number}")

    def start_load(self, *flags: str) -> subprocess.Popen[str]:
        command = [self.binary, "bench", "w1", "--quiet", "-o", "json", *flags]
        load = subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE, text=True)
        self.cleanup.callback(load.wait, TIMEOUT_S)
        self.cleanup.callback(load.terminate)
        return load


def main() -> int:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with ExitStack() as cleanup:
        cluster = Cluster(arguments.binary, arguments.nodes, cleanup, arguments.logs)
        rate = arguments.rate or round(measure_peak(cluster) * arguments.percent / 100)
        print(f"{arguments.nodes} nodes, {rate} runs/s for {arguments.minutes:g} min", flush=True)
        seconds = round(arguments.minutes * 60)
        processor_before_s = [node.processor_s() for node in cluster.nodes]
        load = cluster.start_load("--rate", str(rate), "--retry", "--seconds", str(seconds))
        restart_count = watch(cluster, load, seconds, arguments.restart_every)
        report = report_of(load)
        failed = report["errors"] + report["refused"]
        latencies = {"p50": "p50Ms", "p99": "p99Ms", "p99.9": "p999Ms", "longest": "maxMs"}
        print(f"\n{report['rate']:.0f} runs/s;", ", ".join(f"{name} {report[key]} ms" for name, key in latencies.items()))
        print(f"{restart_count} restarts, {failed} failed calls {report.get('firstError', '')}")
        print("node  processors  memory MiB (most)  disk MiB (most)")
        for node, before_s in zip(cluster.nodes, processor_before_s, strict=True):
            memory, disk = node.sample()
            used = (node.processor_s() - before_s) / seconds
            print(f"{node.number:>4}  {used:>10.2f}  {memory:>10.0f} ({node.memory_max_mib:>4.0f})", end="")
            print(f"  {disk:>8.0f} ({node.disk_max_mib:>4.0f})")
        if report["rate"] < RATE_SHARE_MIN * rate:
            sys.exit(f"the cluster did not keep up with {rate} runs/s")
    return 1 if failed else 0


def measure_peak(cluster: Cluster) -> float:
    """Fills the history first. A new cluster is faster, because it has little to compact and nothing to delete."""
    run_count, deadline = 0.0, time.monotonic() + 60 * FILL_MINUTES_MAX
    while run_count < HISTORY_RUNS:
        if time.monotonic() > deadline:
            sys.exit(f"the history is not full after {FILL_MINUTES_MAX} min; --rate tests without a full history")
        rate = highest_rate(cluster, REPORT_EVERY_S)
        run_count += rate * REPORT_EVERY_S
        print(f"filling the history: {run_count:,.0f} of {HISTORY_RUNS:,} runs, at {rate:.0f} runs/s", flush=True)
    print(f"measuring the peak for {PEAK_SECONDS} s", flush=True)
    peak = highest_rate(cluster, PEAK_SECONDS)
    print(f"the peak is {peak:.0f} runs/s", flush=True)
    return peak


def highest_rate(cluster: Cluster, seconds: int) -> float:
    return float(report_of(cluster.start_load("--in-flight", str(PEAK_IN_FLIGHT), "--seconds", str(seconds)))["rate"])


def watch(cluster: Cluster, load: subprocess.Popen[str], seconds: int, restart_every_s: int) -> int:
    """Samples and restarts the nodes until the load ends. Returns the number of restarts."""
    began, restart_count, report_count = time.monotonic(), 0, 0
    while load.poll() is None:
        time.sleep(SAMPLE_EVERY_S)
        elapsed = time.monotonic() - began
        if elapsed > seconds + 5 * TIMEOUT_S:
            sys.exit("the load did not end")
        memory, disk = map(max, zip(*(node.sample() for node in cluster.nodes), strict=True))
        if elapsed >= (report_count + 1) * REPORT_EVERY_S:
            report_count += 1
            print(f"{elapsed / 60:4.0f} min  largest node: {memory:.0f} MiB memory, {disk:.0f} MiB disk", flush=True)
        # The restarts fall in the middle of their intervals, so the last one is also under load.
        if restart_every_s and (restart_count + 0.5) * restart_every_s <= elapsed < seconds:
            restart_one(cluster, is_leaders_turn=restart_count % 2 == 0)
            restart_count += 1
    return restart_count


def restart_one(cluster: Cluster, is_leaders_turn: bool) -> None:
    """Of the followers, restarts the one that has run longest."""
    leader = cluster.leader()
    node = leader if is_leaders_turn else min(cluster.nodes, key=lambda one: (one is leader, one.started_at))
    stopped = time.monotonic()
    node.restart()
    role = "leader" if node is leader else "follower"
    print(f"{'':10}node-{node.number} ({role}) restarted, ready after {time.monotonic() - stopped:.1f} s", flush=True)


def report_of(load: subprocess.Popen[str]) -> Any:
    output, _ = load.communicate(timeout=5 * TIMEOUT_S)
    if load.returncode != 0:
        sys.exit(f"orc bench exited with {load.returncode}")
    return json.loads(output)


def wait_for(probe: Callable[[], T]) -> T:
    """Returns the first true result, or the last result when the time is up."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (result := probe()) and time.monotonic() < deadline:
        time.sleep(0.2)
    return result


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", required=True, help="the orc program")
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="keeps the nodes' logs there")
    parser.add_argument("--nodes", type=int, default=5)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--percent", type=float, default=70, help="the load, as a share of the measured peak")
    parser.add_argument("--rate", type=int, help="runs per second on a new cluster, instead of a share of the peak")
    parser.add_argument("--restart-every", type=int, default=300, metavar="SECONDS", help="0 restarts no node")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
