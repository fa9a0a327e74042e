"""Measures how the cost of a workload grows with the number of live and ended runs. Prints two tables.

Live: all rows use the same three-node cluster. Each live run has a single task that no worker accepts.
Ended: each row uses a new single-node cluster, filled with the given number of ended runs.
Exits with status 1 on any failure.
"""

import argparse
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

from machine import disk_mib, resident_mib
from nodes import Cluster
from peers import install
from processes import Failed, call, temporary_processes

FEW_ENDED = 1_000
RARE = 20  # this many of the oldest runs are cancelled and have a special label
NEVER = {"name": "never", "type": "task", "config": {"action": "nobody-serves-this"}}
BYSTANDER = {"name": "bystander", "steps": [NEVER]}
DAY_MS = 86_400_000
LIMITS = {
    "maxConcurrentWorkflows": 1_000_000, "maxLiveRuns": 10_000_000, "maxLiveTasks": 10_000_000,
    "workflow": {"workflowTimeout": DAY_MS, "stepTimeout": DAY_MS},
}  # fmt: skip
# Keeping no log entries before the snapshot forces a joining node to receive the snapshot, however small.
ENDED_SETTINGS = {"snapshot.keep-entries": "0"}
PAGES = {
    "page ms": "",
    "completed ms": "&status=completed",
    "of none ms": "&status=failed",
    "rare status ms": "&status=cancelled",
    "rare label ms": "&label=growth:rare",
    "both ms": "&status=cancelled&workflow=bystander&label=growth:rare,growth:none",
    "oldest ms": "&sort=createdAt",
    "by end ms": "&sort=-endedAt",
    "rare by end ms": "&sort=-endedAt&status=cancelled",
    "text, none ms": "&q=nothing-has-this",
}
CREATORS, LOOKS, RESTARTS, CHUNK_S = 48, 20, 3, 20
BENCH_PATIENCE_S = 150  # extra time allowed for starting workers, warm-up and shutdown
STARTED = time.monotonic()


def main():
    arguments = parse_arguments()
    try:
        orc = arguments.binary.resolve() if arguments.binary else install.orc()
        print_table("Live runs beside the load, three nodes", live_rows(orc, arguments) if arguments.live else [])
        ended = [ended_row(orc, count, arguments) for count in ended_counts(arguments)]
        print_table("Ended runs in the archive, one node", ended)
    except (Failed, OSError) as reason:
        print(f"error after {clock()}: {reason}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("\ninterrupted: all nodes were stopped", file=sys.stderr)
        return 130
    return 0


def three_nodes(processes, orc):
    cluster = MeasuredCluster(processes, 3, binary=orc)
    cluster.start()
    cluster.call("PUT", "/cluster/config", LIMITS)
    return cluster


class MeasuredCluster(Cluster):
    def call_first(self, method, path, body=None, within=5):
        """Calls the first node once, so that no retry hides in a measurement."""
        return call(method, f"{self.nodes[0].url}{path}", body, within)

    def voters(self):
        """Returns the voters that have caught up with the leader."""
        nodes = {node["id"]: node for node in self.call_first("GET", "/api/v1/cluster")["nodes"]}
        leader = next((node for node in nodes.values() if node["role"] == "leader"), {})
        same = lambda node: all(node.get(field) == leader.get(field) for field in ("applied", "stateHash"))
        return [name for name, node in nodes.items() if node["role"] in ("leader", "follower") and same(node)]

    def write(self, value):
        return self.call_first("PUT", "/api/v1/state/keys/growth.probe", {"value": value}, within=1)

    def metric(self, name):
        """Returns a metric of the first node, summed over all its labels."""
        connection = self.connect(1)
        lines = ask(connection, "GET", "/metrics").decode().splitlines()
        connection.close()
        return int(sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith((f"{name} ", f"{name}{{"))))

    def ended(self):
        """Returns the number of runs that have ended since the first node started."""
        return self.metric("orc_workflow_runs_total")

    def connect(self, node):
        return HTTPConnection("127.0.0.1", self.nodes[node - 1].port, timeout=30)

    def median_ms(self, path):
        """Returns the median latency of a GET, excluding the first request, which opens the connection."""
        connection, times = self.connect(1), []
        for _ in range(LOOKS + 1):
            began = time.monotonic()
            ask(connection, "GET", path)
            times.append(1e3 * (time.monotonic() - began))
        connection.close()
        return median(times[1:])

    def memory_mib(self):
        """Returns the highest resident memory of any node."""
        return max(resident_mib(node.process.pid) for node in self.nodes if node.is_running)

    def bench(self, work, seconds, *more):
        command = [self.binary, "bench", work, "--seconds", seconds, *more, "-q", "-o", "json"]
        figures = self.processes.run("orc-bench", command, seconds + BENCH_PATIENCE_S, self.variables())
        if figures["errors"]:
            raise Failed(f"orc bench {work}: {figures['errors']} failed, the first one: {figures.get('firstError')}")
        return figures


# Live runs.


def live_rows(orc, arguments):
    with temporary_processes(install.ROOT / "target") as processes:
        cluster, rows, live = three_nodes(processes, orc), [], 0
        for count in sorted(arguments.live):
            say(f"creating {count - live:,} live runs, then orc bench w1, w3")
            rate = create_runs(cluster, count - live)
            rows.append({"live (active)": count, "created/s": rate, **live_row(cluster, arguments)})
            live, found = count, cluster.metric("orc_workflow_runs_active")
            if found != live:
                raise Failed(f"{found:,} runs are active after the load, not {live:,}")
        return rows


def live_row(cluster, arguments):
    """Measures one row of the table.

    Before the load, the live runs are the newest runs. Afterwards, a list must skip many completed runs.
    """
    row = {"list ms": cluster.median_ms("/api/v1/runs?limit=50")}
    row["list of none ms"] = cluster.median_ms("/api/v1/runs?limit=50&status=failed")
    for work in ("w1", "w3"):
        figures = cluster.bench(work, arguments.seconds, "--in-flight", 64, "--repeat", arguments.rounds)
        row |= {f"{work}/s": figures["rate"], f"{work} p50 ms": figures["p50Ms"]}
    row["list running ms"] = cluster.median_ms("/api/v1/runs?limit=50&status=running")
    return {**row, "MiB": cluster.memory_mib()}


def create_runs(cluster, count):
    """Creates runs and returns the rate per second. Each thread keeps a connection to one node."""
    body, began = json.dumps({"definition": BYSTANDER}), time.monotonic()

    def create(place):
        connection = cluster.connect(1 + place % len(cluster.nodes))
        for _ in range(place, count, CREATORS):
            ask(connection, "POST", "/api/v1/runs", body)
        connection.close()

    with ThreadPoolExecutor(CREATORS) as threads:
        list(threads.map(create, range(CREATORS)))
    return count / (time.monotonic() - began)


# Ended runs.


def ended_counts(arguments):
    return sorted({min(FEW_ENDED, arguments.ended), arguments.ended} - {0})


def ended_row(orc, count, arguments):
    with temporary_processes(install.ROOT / "target") as processes:
        cluster = MeasuredCluster(processes, 2, settings=ENDED_SETTINGS, binary=orc)  # the second node joins at the end
        cluster.nodes[0].start()
        processes.wait_for("node-1 to accept a write", lambda: cluster.write(0), 30)
        old = fill(cluster, count)
        row = {"ended": cluster.ended(), "MiB after load": cluster.memory_mib()}
        row["data MiB"] = disk_mib(cluster.nodes[0].data)
        say("lists, restarts")
        row |= {name: cluster.median_ms(f"/api/v1/runs?limit=50{query}") for name, query in PAGES.items()}
        found = cluster.call_first("GET", "/api/v1/runs?limit=50&label=growth:rare")
        if (len(found["items"]), found["total"]) != (RARE, RARE):
            raise Failed(f"{len(found['items'])} runs have the rare label, not {RARE}")
        row |= {
            "old run ms": cluster.median_ms(f"/api/v1/runs/{old}"),
            "restart ms": median(restart_ms(cluster) for _ in range(RESTARTS)),
            "MiB restarted": cluster.memory_mib(),
        }
        say("snapshot, second node, w1")
        row |= {"snapshot ms": snapshot_ms(cluster), "join ms": join_ms(cluster)}
        figures = cluster.bench("w1", arguments.seconds, "--in-flight", 64, "--repeat", arguments.rounds)
        return row | {"w1/s": figures["rate"], "w1 p50 ms": figures["p50Ms"]}


def fill(cluster, count):
    """Completes about `count` runs and returns the id of an early one."""
    for _ in range(RARE):
        body = {"definition": BYSTANDER, "labels": {"growth": "rare"}}
        run = cluster.call_first("POST", "/api/v1/runs", body)["runId"]
        cluster.call_first("POST", f"/api/v1/runs/{run}/cancel", {})
    say(f"completing {count:,} runs")
    cluster.bench("w1", 1, "--rate", min(count, FEW_ENDED), "--warm-up", "0s")
    old = cluster.call_first("GET", "/api/v1/runs?limit=50")["items"][-1]["id"]
    rate = count  # overestimates the unknown rate, which keeps the first round short
    while (missing := count - cluster.ended()) > count // 100:
        seconds = max(1, min(CHUNK_S, int(missing / rate)))
        rate = cluster.bench("w1", seconds, "--in-flight", 256, "--warm-up", "0s")["rate"]
        say(f"{cluster.ended():,} runs have ended, {rate:,.0f}/s")
    return old


def restart_ms(cluster):
    """Restarts the node and returns the time from its start to its first accepted write."""
    cluster.nodes[0].stop()
    began = time.monotonic()
    cluster.nodes[0].start()
    cluster.processes.wait_for("a write after the restart", lambda: cluster.write(began), 120, every=0.002)
    return 1e3 * (time.monotonic() - began)


def snapshot_ms(cluster):
    """Times a snapshot of the whole state. The node checks for completion every 50 ms."""
    cluster.write("before the snapshot")
    began = time.monotonic()
    cluster.call_first("POST", "/api/v1/cluster/snapshot", within=70)
    return 1e3 * (time.monotonic() - began)


def join_ms(cluster):
    """Measures how long a second node takes to become a voter and catch up, then removes it."""
    began = time.monotonic()
    cluster.nodes[1].start()
    cluster.processes.wait_for("node-2 to become a voter", lambda: "node-2" in cluster.voters(), 300, every=0.005)
    took = 1e3 * (time.monotonic() - began)
    if "a snapshot arrives" not in cluster.nodes[1].log.read_text(errors="replace"):
        raise Failed("the second node was sent the log, not a snapshot")
    cluster.call_first("DELETE", "/api/v1/cluster/nodes/node-2", within=30)
    cluster.processes.wait_for("a cluster of one", lambda: cluster.voters() == ["node-1"], 30)
    cluster.nodes[1].kill()
    return took


# Requests and output.


def ask(connection, method, path, body=None):
    """Returns the response body, or raises OSError if the request did not succeed."""
    connection.request(method, path, body, {"Content-Type": "application/json"} if body else {})
    answer = connection.getresponse()
    text = answer.read()
    if answer.status not in (200, 201):
        raise OSError(f"{method} {path}: {answer.status}: {text[:300].decode(errors='replace')}")
    return text


def print_table(title, rows):
    """Prints the rows, followed by the ratio of the last row to the first."""
    if not rows:
        return
    print(f"\n{title}\n")
    print("| " + " | ".join(rows[0]) + " |")
    print("|" + "---:|" * len(rows[0]))
    for row in rows:
        print("| " + " | ".join(map(figure, row.values())) + " |")
    times = (f"{last / first:.2f}" if first else "" for first, last in zip(rows[0].values(), rows[-1].values()))
    print("| " + " | ".join(("times", *list(times)[1:])) + " |", flush=True)


def figure(value):
    return f"{value:,.0f}" if value >= 100 or isinstance(value, int) else f"{value:.3g}"


def clock():
    return f"{time.monotonic() - STARTED:.0f} s"


def say(text):
    print(f"• {clock():>6}  {text}", file=sys.stderr, flush=True)


def numbers(text):
    return [int(part) for part in text.split(",") if part]


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--live", type=numbers, default=[100, 10_000, 100_000], help="live runs; '' for none")
    parser.add_argument("--ended", type=int, default=1_000_000, help="ended runs of the second row, 0 for none")
    parser.add_argument("--seconds", type=int, default=5, help="how long each load is measured (default 5)")
    parser.add_argument("--rounds", type=int, default=1, help="rounds to take the median of (default 1)")
    parser.add_argument("--binary", type=Path, help="an orc binary to use instead of building one")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
