"""Three nodes and four workers, each in its own network namespace, and the packet filters between them.

Machine number N has the address 10.77.0.N. This process has 10.77.0.254, and no filter applies to it.
"""

import os
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from nodes import Cluster, Node
from processes import LIBC, PATIENCE, Failed, Processes

NODE_COUNT, WORKER_COUNT = 3, 4
BRIDGE = "hub0"
CLONE_NEWNET = 0x40000000  # of unshare(2)
DROP = "-j DROP"
# The resets themselves must pass, because both ends of a connection have this filter.
RESET = "-p tcp ! --tcp-flags RST RST -j REJECT --reject-with tcp-reset"


def enter_private_network() -> None:
    """Moves this process into a network that has only the bridge, and no route out."""
    if LIBC.unshare(CLONE_NEWNET) != 0:
        raise Failed("a network namespace cannot be created: run this test as root")
    execute("ip link set lo up")
    execute(f"ip link add {BRIDGE} type bridge")
    execute(f"ip addr add 10.77.0.254/24 dev {BRIDGE}")
    execute(f"ip link set {BRIDGE} up")


class Machine:
    """A network namespace on the bridge. It outlasts the programs that run in it."""

    def __init__(self, processes: Processes, name: str, number: int) -> None:
        self.name, self.address = name, f"10.77.0.{number}"
        holder = processes.start(f"network-of-{name}", ["unshare", "--net", "sleep", "infinity"])
        namespace = Path(f"/proc/{holder.pid}/ns/net")
        processes.wait_for(f"the network of {name}", lambda: not os.path.samefile(namespace, "/proc/self/ns/net"))
        self.prefix = ["nsenter", f"--net={namespace}", "--"]
        execute(f"ip link add cable{number} type veth peer name e0 netns {holder.pid}")
        execute(f"ip link set cable{number} master {BRIDGE} up")
        for command in ("ip link set lo up", f"ip addr add {self.address}/24 dev e0", "ip link set e0 up"):
            execute(command, self.prefix)


@dataclass(frozen=True)
class Filter:
    """Applies to the packets from `senders` to `receivers`. The opposite direction is unaffected."""

    senders: list[Machine]
    receivers: list[Machine]
    rule: str = DROP

    def add(self) -> None:
        self._change("--append")

    def remove(self) -> None:
        self._change("--delete")

    def _change(self, operation: str) -> None:
        sources = ",".join(sender.address for sender in self.senders)
        for receiver in self.receivers:
            execute(f"iptables --wait {operation} INPUT --source {sources} {self.rule}", receiver.prefix)


def both_ways(one: list[Machine], other: list[Machine], rule: str = DROP) -> list[Filter]:
    return [Filter(one, other, rule), Filter(other, one, rule)]


class MachineNode(Node):
    def __init__(self, cluster: Cluster, number: int, machine: Machine) -> None:
        super().__init__(cluster, number, machine.address)
        self.machine = machine

    def _command(self) -> list[str]:
        return self.machine.prefix + super()._command()


class Site:
    """The cluster and the machines of its workers."""

    def __init__(self, processes: Processes, settings: Mapping[str, str]) -> None:
        self.cluster = Cluster(processes, size=0, settings=settings)
        self.cluster.key = processes.folder / "cluster.pem"  # A repository needs one, also without access.
        self.servers = [Machine(processes, f"node-{n}", n) for n in range(1, NODE_COUNT + 1)]
        self.workers = [Machine(processes, f"worker-{n}", 10 + n) for n in range(1, WORKER_COUNT + 1)]
        self.nodes = [MachineNode(self.cluster, n, machine) for n, machine in enumerate(self.servers, 1)]
        self.cluster.nodes.extend(self.nodes)

    def start(self, slot_count: int) -> None:
        cluster = self.cluster
        cluster.start()
        for worker in self.workers:
            flags = [f"--name={worker.name}", "--allow=run", f"--slots={slot_count}", "--min-free-mib=1"]
            flags += [f"--workspaces={cluster.folder / worker.name}", f"--env=WORKER={worker.name}"]
            flags.append(f"--env=OUTSIDE={cluster.folder}")
            cluster.processes.start(worker.name, [*worker.prefix, cluster.binary, "worker", *flags], cluster.variables())


def execute(command: str, prefix: Iterable[str] = ()) -> None:
    done = subprocess.run([*prefix, *command.split()], capture_output=True, text=True, timeout=PATIENCE, check=False)
    if done.returncode != 0:
        raise Failed(f"`{command}` exited with {done.returncode}: {done.stderr}")
