"""The faults, and the lanes that schedule them.

A lane has one fault at a time, and the faults of different lanes overlap. It passes through its kinds in a seeded
order. The faults of the first pass outlast the step's timeout, those of the next two are shorter, and so on in turn.
A fault begins only while a deployment runs on a worker that no other fault has cut off.
"""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import cycle
from random import Random

from deployments import TIMEOUT_S, Script, clock
from machines import RESET, Filter, Machine, MachineNode, Site, both_ways

BREAK_S_MIN, BREAK_S_MAX = 1, 120
LONG_S, SHORT_S = (TIMEOUT_S + 10, BREAK_S_MAX), (BREAK_S_MIN, TIMEOUT_S + 10)
CALM_S = (20, 45)
# A fault begins early in a long script. A cluster that gave the script up would then have time to start a second writer.
REMAINING_S_MIN = 20


@dataclass
class Damage:
    workers: list[Machine] = field(default_factory=list)  # empty if it affects all
    filters: list[Filter] = field(default_factory=list)
    killed: list[MachineNode] = field(default_factory=list)


# Returns `None` if the fault cannot begin yet.
Kind = Callable[[Site, Machine], Damage | None]


def reset(site: Site, worker: Machine) -> Damage:
    return Damage([worker], both_ways([worker], site.servers, RESET))


def silence(site: Site, worker: Machine) -> Damage:
    return Damage([worker], both_ways([worker], site.servers))


def cut_from_worker(site: Site, worker: Machine) -> Damage:
    return Damage([worker], [Filter([worker], site.servers)])


def cut_to_worker(site: Site, worker: Machine) -> Damage:
    return Damage([worker], [Filter(site.servers, [worker])])


def isolated_zone(site: Site, worker: Machine) -> Damage | None:
    """The leader and one worker reach only each other."""
    leader = next((node for node in site.nodes if node.is_leader()), None)
    if not leader:
        return None
    zone = [leader.machine, worker]
    return Damage([worker], both_ways(zone, [one for one in site.servers + site.workers if one not in zone]))


def lost_majority(site: Site, _: Machine) -> Damage:
    """No node reaches another, but the workers reach all of them."""
    return Damage(filters=[Filter([one for one in site.servers if one is not to], [to]) for to in site.servers])


def outage(site: Site, _: Machine) -> Damage:
    return Damage(killed=site.nodes)


LANES: list[list[Kind]] = [
    [reset, cut_from_worker],
    [silence, cut_to_worker],
    [isolated_zone, lost_majority, outage],
]


@dataclass
class Fault:
    kind: str
    damage: Damage
    began: float
    seconds: float  # as planned, and as measured once the fault has ended

    def affects(self, worker: str) -> bool:
        return not self.damage.workers or any(one.name == worker for one in self.damage.workers)

    def hits(self, script: Script) -> bool:
        return self.affects(script.worker) and script.covers(self.began)

    def covers(self, moment: float) -> bool:
        return self.began <= moment <= self.began + self.seconds


class Lane:
    def __init__(self, site: Site, kinds: list[Kind], random: Random) -> None:
        self.active: Fault | None = None
        self.ended: list[Fault] = []
        self._site, self._kinds = site, kinds
        self._plan = plan(kinds, random)
        self._next = next(self._plan)
        self._calm_until = time.time() + self._next.calm_s

    @property
    def has_used_each_kind(self) -> bool:
        return len(self.ended) >= len(self._kinds)

    def begin_if_due(self, busy_workers: list[Machine]) -> None:
        if self.active or time.time() < self._calm_until or not busy_workers:
            return
        planned = self._next
        damage = planned.kind(self._site, busy_workers[planned.choice % len(busy_workers)])
        if not damage:
            return
        for packet_filter in damage.filters:
            packet_filter.add()
        for node in damage.killed:
            node.kill()
        self.active = Fault(planned.kind.__name__, damage, time.time(), planned.seconds)
        where = "".join(f" of {worker.name}" for worker in damage.workers)
        print(f"{clock(time.time())} {self.active.kind}{where} for {planned.seconds} s", flush=True)

    def end_if_due(self) -> None:
        if not (fault := self.active) or fault.covers(time.time()):
            return
        fault.seconds = time.time() - fault.began
        for packet_filter in fault.damage.filters:
            packet_filter.remove()
        for node in fault.damage.killed:
            node.start()
        self.ended.append(fault)
        self.active, self._next = None, next(self._plan)
        self._calm_until = time.time() + self._next.calm_s


@dataclass(frozen=True)
class Planned:
    kind: Kind
    calm_s: int  # before the fault
    seconds: int
    choice: int  # selects the worker


def plan(kinds: list[Kind], random: Random) -> Iterator[Planned]:
    """The first two passes include the longest and the shortest break."""
    extremes = [BREAK_S_MAX, BREAK_S_MIN]
    for shortest, longest in cycle([LONG_S, SHORT_S, SHORT_S]):
        lengths = [random.randint(shortest, longest) for _ in kinds]
        if extremes:
            lengths[random.randrange(len(kinds))] = extremes.pop(0)
        for kind, seconds in zip(random.sample(kinds, len(kinds)), lengths, strict=True):
            yield Planned(kind, random.randint(*CALM_S), seconds, random.randrange(1 << 16))
