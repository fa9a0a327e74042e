"""Finds free ports and measures the memory of processes and the disk space of folders."""

import os
import socket
from contextlib import suppress
from pathlib import Path


def free_ports(count: int) -> list[int]:
    """Returns free ports. All sockets stay bound until the end, which keeps the ports distinct."""
    sockets = [socket.socket() for _ in range(count)]
    for one in sockets:
        one.bind(("127.0.0.1", 0))
    ports = [one.getsockname()[1] for one in sockets]
    for one in sockets:
        one.close()
    return ports


def resident_mib(pid: int) -> float:
    """Returns the resident memory of a process in MiB, or zero if the process has exited."""
    try:
        fields = Path(f"/proc/{pid}/statm").read_text().split()
    except OSError:
        return 0.0
    return int(fields[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def disk_mib(folder: Path) -> float:
    """Counts a file once, even if snapshots have further links to it."""
    blocks = {}
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                found = os.stat(os.path.join(parent, name))
                blocks[found.st_ino] = found.st_blocks
    return sum(blocks.values()) * 512 / 2**20
