"""Keeps the host as it was: its kernel settings, cgroups and mounts."""

import fcntl
import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from processes import Failed, until

CACHE = Path(
    os.environ.get("ORC_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "orc-build")
)
# .ci/run installs this folder.
PROGRAMS = CACHE / "kubernetes-1.34/bin"
PATH = f"{PROGRAMS}:/usr/sbin:/usr/bin:/sbin:/bin"
CNI_PLUGINS = Path("/usr/lib/cni")

CGROUPS = Path("/sys/fs/cgroup")
CGROUP = "orc-kubernetes"
OWN_CGROUPS = [CGROUPS / controller / CGROUP for controller in ("devices", "freezer", "pids")]
# A kubelet, kube-proxy or a CNI plugin writes these by default.
SETTINGS = [
    *(Path("/proc/sys", name) for name in (
        "vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys",
        "kernel/keys/root_maxbytes", "kernel/hostname", "net/ipv4/ip_forward", "net/ipv4/conf/all/route_localnet",
        "net/netfilter/nf_conntrack_max", "net/netfilter/nf_conntrack_tcp_timeout_established",
    )),
    Path("/sys/module/nf_conntrack/parameters/hashsize"),
]  # fmt: skip


def lack() -> str | None:
    """Says why this host cannot run the cluster."""
    if os.geteuid() != 0:
        return "the cluster needs root"
    if not all(group.parent.is_dir() for group in OWN_CGROUPS):
        return "the cluster needs the controllers devices, freezer and pids of cgroup v1"
    needed = ("kubelet", "helm", "etcd", "containerd", "runc", "iptables", "busybox", str(CNI_PLUGINS / "bridge"))
    if missing := [name for name in needed if not shutil.which(name, path=PATH)]:
        return f"the cluster needs {', '.join(missing)}, which .ci/run installs"
    return None


@contextmanager
def exclusive() -> Iterator[None]:
    """Waits until no other cluster runs. Two would share the cgroups, and starve each other."""
    with open("/run/lock/orc-kubernetes", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("waiting until another test cluster on this machine has stopped", file=sys.stderr)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextmanager
def own_cgroups() -> Iterator[None]:
    for group in OWN_CGROUPS:
        group.mkdir()
    try:
        yield
    finally:
        remove_own_cgroups()


def remove_own_cgroups() -> None:
    def remove() -> bool:
        for group in OWN_CGROUPS:
            for folder, _, _ in os.walk(group, topdown=False):
                os.rmdir(folder)
        return True

    # A cgroup is busy until the kernel has ended its processes.
    until("the cluster's cgroups are removed", remove)


@contextmanager
def unchanged() -> Iterator[None]:
    before = facts()
    try:
        yield
    finally:
        if (after := facts()) != before:
            raise Failed(f"the host has changed. It lost {sorted(before - after)}, and gained {sorted(after - before)}")


def facts() -> set[str]:
    settings = {f"{file} = {file.read_text().strip()}" for file in SETTINGS if file.exists()}
    mounts = {" ".join(line.split()[3:6]) for line in Path("/proc/self/mountinfo").read_text().splitlines()}
    # The Docker Engine of another suite may create its own group meanwhile.
    groups = {str(group) for group in CGROUPS.glob("*/*/") if group.is_dir() and group.name != "docker"}
    return settings | mounts | groups
