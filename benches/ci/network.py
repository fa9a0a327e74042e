"""A private network with only the loopback interface, whose counter therefore shows only the benchmark's traffic."""

import fcntl
import os
import socket
import struct
from pathlib import Path

from processes import LIBC, Failed

NEW_NETWORK, NEW_USER = 0x4000_0000, 0x1000_0000  # of unshare(2)
SET_INTERFACE_FLAGS, UP = 0x8914, 1  # of netdevice(7)
COUNTERS = Path("/proc/net/dev")


def isolate() -> None:
    """Moves this process and its later children into a new network namespace."""
    user, group = os.geteuid(), os.getegid()
    if LIBC.unshare(NEW_NETWORK | (NEW_USER if user else 0)) != 0:
        raise Failed("a network namespace cannot be created: allow user namespaces, or run as root")
    if user:
        for name, text in {"setgroups": "deny", "uid_map": f"{user} {user} 1", "gid_map": f"{group} {group} 1"}.items():
            Path("/proc/self", name).write_text(text)
    with socket.socket() as control:
        fcntl.ioctl(control, SET_INTERFACE_FLAGS, struct.pack("16sH22x", b"lo", UP))


def megabytes(counters: str | None = None) -> float:
    """The traffic in both directions, with packet headers: until now, or in an earlier text of `COUNTERS`."""
    return int((counters or COUNTERS.read_text()).split("lo:")[1].split()[0]) / 1e6
