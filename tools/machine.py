"""Finds free ports and measures the memory and processor time of processes and the disk space of folders."""

import os
import random
import socket
from contextlib import suppress
from pathlib import Path

# Below the ports of outgoing connections, so that the port of a killed node is still free when it restarts.
PORTS = range(10_000, 32_000)

_ports_given: set[int] = set()


def free_port() -> int:
    """Returns a loopback port on which no program listens. A process gets each port only once."""
    for port in random.sample(PORTS, 100):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            if port not in _ports_given:
                _ports_given.add(port)
                return port
    raise RuntimeError(f"found no free port from {PORTS.start} to {PORTS.stop}")


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def resident_mib(pid: int) -> float:
    """Returns the resident memory of a process in MiB, or zero if the process has exited."""
    try:
        fields = Path(f"/proc/{pid}/statm").read_text().split()
    except OSError:
        return 0.0
    return int(fields[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def peak_mib(pid: int) -> float:
    """Returns the highest resident memory that a running process has had, without its children."""
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def cpu_seconds(pid: int) -> float:
    """Returns the user and system time of all threads of a process."""
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def disk_mib(folder: Path) -> float:
    """Counts a file once, even if snapshots have further links to it."""
    blocks = {}
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                found = os.stat(os.path.join(parent, name))
                blocks[found.st_ino] = found.st_blocks
    return sum(blocks.values()) * 512 / 2**20
