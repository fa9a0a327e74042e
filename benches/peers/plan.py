"""Defines the comparison: the workloads, their peers, the reported figures and the target ratios."""

import dataclasses
import re
from dataclasses import dataclass

from .servers import CRASH_AFTER_S, CRASH_BEFORE_S, WARM_S, BullMq, Etcd, Nats, Restate

COUNTED_RATE_MIN = 500  # operations per second, below which a counted load fails


@dataclass(frozen=True)
class Figure:
    """One row of the report: a field of the JSON documents that both sides print."""

    work: str
    field: str = "rate"
    bars: dict = dataclasses.field(default_factory=dict, hash=False)  # target ratio for each peer

    @property
    def smaller_is_better(self):
        return self.field != "rate"


@dataclass(frozen=True)
class Measure:
    """A load that is applied to both orc and the peer."""

    work: str
    nodes: int
    in_flight: int
    figures: tuple
    op: str = ""
    rate: int = 0
    count: int = 0  # the number of operations, if the load has no duration

    def seconds(self, usual: int) -> int:
        """Returns how long the load may take."""
        return self.count // COUNTED_RATE_MIN or usual

    @property
    def title(self):
        load = f"{self.rate}/s" if self.rate else f"{self.in_flight} in flight"
        load += f", {self.count:,} times" if self.count else ""
        return f"{self.work} {self.op} {self.nodes} nodes, {load}".replace("  ", " ").replace(" 1 nodes", " 1 node")

    def ours(self, seconds):
        """Returns the arguments for `orc bench`.

        That command starts its own cluster, and two worker processes if the workload needs them.
        """
        load = ["--rate", self.rate] if self.rate else ["--in-flight", self.in_flight]
        if self.count:
            return ["bench", "w3", "--nodes", self.nodes, *load, "--writes", self.count, "-o", "json"]
        op = ["--op", self.op] if self.op else []
        if self.work == "w5":
            seconds, op = CRASH_BEFORE_S + CRASH_AFTER_S, ["--kill-at", f"{CRASH_BEFORE_S}s"]
        times = ["--seconds", seconds, "--warm-up", f"{WARM_S}s"]
        return ["bench", self.work, "--nodes", self.nodes, *load, *op, *times, "-o", "json"]


@dataclass(frozen=True)
class Against:
    """A peer and the measurements that it takes part in (the whole group if `only` is empty)."""

    peer: str  # key in `install.INSTALLERS`
    make: object  # creates a `Peer` from (processes, tools)
    only: tuple = ()
    partitions: int = 0


@dataclass(frozen=True)
class Group:
    """Measurements that share the peer's servers."""

    measures: tuple
    against: tuple
    memory: Measure = None

    @property
    def work(self):
        return self.measures[0].work

    def narrowed(self, pattern: re.Pattern[str], partitions: int | None) -> "Group":
        """Keeps the measurements whose title matches, and the peers that take part in them."""
        measures = tuple(measure for measure in self.measures if pattern.search(measure.title))
        against = []
        for one in self.against:
            only = tuple(measure for measure in one.only or measures if measure in measures)
            if only and (partitions is None or one.partitions in (0, partitions)):
                against.append(dataclasses.replace(one, only=only))
        return Group(measures, tuple(against), self.memory)


def loop(work, nodes, in_flight, bars=None, latency_bars=None, op=""):
    """Defines a closed-loop measurement of throughput and latency."""
    name = f"{work} {op}".strip()
    latency = Figure(f"{name} p50 ms", "p50Ms", latency_bars or {}), Figure(f"{name} p99 ms", "p99Ms")
    return Measure(work, nodes, in_flight, (Figure(name, "rate", bars or {}), *latency), op)


def memory(work, nodes, bars=None):
    """Defines figures for node memory, the time until work is accepted, and the time until all nodes join.

    Only orc accepts work before all nodes have joined. For a peer, the two times are equal.
    """
    fields = {"start ms": "startMs", "formed ms": "formedMs", "idle MiB": "idleMiB", "loaded MiB": "loadedMiB"}
    figures = (Figure(f"{work} {name}", field, (bars or {}).get(field, {})) for name, field in fields.items())
    return Measure(work, nodes, 0, tuple(figures))


def restate(nodes, partitions):
    make = lambda processes, tools: Restate(processes, tools, nodes, partitions)
    return Against("restate", make, partitions=partitions)


W1 = (
    loop("w1", 3, 1, latency_bars={"restate": 3}),
    loop("w1", 3, 64, {"restate": 10}),
    loop("w1", 3, 256, {"restate": 9}),
)
W1_ALONE = tuple(loop("w1", 1, in_flight, {"restate": 4}) for in_flight in (64, 256))
FUNCTIONS = (
    loop("functions", 3, 1, latency_bars={"restate": 1}),
    loop("functions", 3, 64, {"restate": 5}),
    loop("functions", 3, 256, {"restate": 5}),
)
W2 = (
    Measure("w2", 3, 64, (Figure("w2", "rate", {"bullmq": 1.7}),)),
    Measure("w2", 3, 0, (Figure("w2 paced p50 ms", "p50Ms"), Figure("w2 paced p99 ms", "p99Ms")), rate=200),
)
PUT_64 = loop("w3", 3, 64, {"etcd": 3}, op="put")
WATCH = Measure("w3", 3, 1, (Figure("w3 watch p50 ms", "p50Ms"), Figure("w3 watch p99 ms", "p99Ms")), op="watch")
W3 = (
    loop("w3", 3, 1, op="put"), PUT_64, loop("w3", 3, 256, {"etcd": 2.7}, op="put"),
    loop("w3", 3, 64, {"etcd": 2}, op="get"), WATCH,
)  # fmt: skip
W4 = (loop("w4", 3, 1), loop("w4", 3, 64, {"nats": 0.8}))
# Both systems store every write for a while, so their memory is compared after the same number.
WRITES = Measure("writes", 3, 256, (Figure("writes"),), "put", count=1_000_000)
W5 = Measure("w5", 3, 64, (Figure("w5 no write ms", "noWriteMs"), Figure("w5 back to 80 % ms", "backTo80Ms")))

GROUPS = (
    Group(W1, (restate(3, 24), restate(3, 4)), memory("w1", 3)),
    Group(W1_ALONE, (restate(1, 4),), memory("w1", 1)),
    Group(FUNCTIONS, (restate(3, 24), restate(3, 4))),
    Group(W2, (Against("bullmq", BullMq),), memory("w2", 3)),
    Group(
        W3,
        (Against("etcd", Etcd), Against("nats", lambda processes, tools: Nats(processes, tools, 3), (PUT_64, WATCH))),
        memory("w3", 3),
    ),
    Group(
        (WRITES,),
        (Against("etcd", Etcd),),
        memory("writes", 3, {"idleMiB": {"etcd": 0.71}, "loadedMiB": {"etcd": 1}}),
    ),
    Group(W4, (Against("nats", lambda processes, tools: Nats(processes, tools, 1)),)),
    Group((W5,), (Against("etcd", Etcd),)),
)
WORKS = sorted({group.work for group in GROUPS})
