"""Measures how a large artifact travels between two workers through three nodes, and compares it with scp.

Each row uses a new cluster. One row kills the receiving node halfway through the upload, and another kills the
serving node halfway through the download. Memory is the highest peak RSS of any node or worker.
Needs ss, sshd and scp. Exits with status 1 if a step fails, a hash differs or a kill comes too late.
"""

# The shared cluster code has no type annotations. Check this file with --follow-imports=silent.
# mypy: allow-untyped-calls

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from bench_growth import three_nodes
from machine import free_ports, peak_mib
from peers import install
from processes import Failed, Processes, is_open, temporary_processes

WITHIN_S = 600
# The worker of each phase, and the counter of its connection that shows the progress.
PHASES = {"upload": ("sender", "bytes_acked"), "download": ("receiver", "bytes_received")}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, help="the orc program (default: a new release build)")
    parser.add_argument("--mib", type=int, default=1024, help="the size of the file (default: 1024)")
    parser.add_argument("--folder", type=Path, default=install.ROOT / "target", help="the place for temporary data")
    arguments = parser.parse_args()
    try:
        orc = arguments.binary.resolve() if arguments.binary else install.orc()
        with temporary_processes(arguments.folder.resolve()) as processes:
            source = processes.folder / "source"
            with source.open("wb") as file:
                file.writelines(os.urandom(2**20) for _ in range(arguments.mib))
                os.fsync(file)
            digest = sha256(source)
            rows = [Transfer(processes, orc, source).measure(phase, digest) for phase in (None, *PHASES)]
            print(f"An artifact of {arguments.mib} MiB with the SHA-256 {digest}\n")
            for cells in (rows[0], ["---"] * len(rows[0]), *(row.values() for row in rows)):
                print("| " + " | ".join(map(str, cells)) + " |")
            seconds = scp(processes, source, digest)
            print(f"\nscp on loopback, one copy without fsync: {seconds:.2f} s, {arguments.mib / seconds:.0f} MiB/s")
    except (Failed, OSError, subprocess.SubprocessError) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 1
    return 0


class Transfer:
    """One run that passes a file from the worker `sender` to the worker `receiver`."""

    def __init__(self, processes: Processes, orc: Path, source: Path) -> None:
        self.processes, self.source, self.peaks = processes, source, dict[str, int]()
        self.cluster = three_nodes(processes, orc)
        for name, _ in PHASES.values():
            flags = ["--allow", "run", "--label", f"role={name}", "--workspaces", processes.data(name)]
            self.cluster.start_worker(name, *flags)

    def measure(self, kill_during: str | None, digest: str) -> dict[str, object]:
        # The scripts report the times, because the log lines on a killed node cannot be read.
        now = 'date +at=%s.%N >> "$ORC_OUTPUT"'
        sender, receiver = ({"labels": {"role": name}, "retry": 1, "timeout": "10m"} for name, _ in PHASES.values())
        send = {"run": f'ln "$FILE" data; {now}', "env": {"FILE": str(self.source)}, "artifacts": {"data": "data"}}
        steps = [
            {"id": "send", **send, **sender},
            {"id": "between", "run": now, **receiver},
            {"id": "receive", "run": f"{now}; sha256sum data", "files": ["send.data"], **receiver},
        ]
        run = self.cluster.call_first("POST", "/api/v1/runs", {"definition": {"name": "artifact", "steps": steps}})["runId"]
        killed = self.kill_halfway(kill_during, run) if kill_during else "none"
        view = self.processes.wait_for("the run", lambda: self.ended(run), WITHIN_S, every=0.2)
        began, uploaded, downloaded = (float(step["output"]["at"]) for step in view["steps"])
        if view["steps"][2]["output"]["stdout"].split()[0] != digest:
            raise Failed("the received file has another hash")
        self.record_peaks()
        self.processes.stop(["sender", "receiver"])
        self.processes.stop(list(self.processes.running))
        for node in self.cluster.nodes:
            shutil.rmtree(node.data)
        return {
            "killed": killed,
            "hash": "equal",
            "upload s": f"{uploaded - began:.2f}",
            "download s": f"{downloaded - uploaded:.2f}",
            "node MiB": max(peak for name, peak in self.peaks.items() if name.startswith("node")),
            "sender MiB": self.peaks["sender"],
            "receiver MiB": self.peaks["receiver"],
        }

    def ended(self, run: str) -> Any:
        view = self.cluster.call("GET", f"/runs/{run}")
        if view.get("error"):
            raise Failed(f"the run failed: {view['error']}")
        return view if view.get("endedAt") else None

    def kill_halfway(self, phase: str, run: str) -> str:
        size = self.source.stat().st_size
        self.processes.wait_for(phase, lambda: self.progress(phase)[0] > size / 2 or self.ended(run), WITHIN_S)
        self.record_peaks()
        done, node = self.progress(phase)
        if not size / 2 < done < size:
            raise Failed(f"the {phase} ended before the kill: use a larger --mib")
        self.processes.kill(f"node-{node}")
        return f"node-{node} at {done / size:.0%} of the {phase}"

    def progress(self, phase: str) -> tuple[int, int]:
        """Returns the bytes on the worker's busiest connection, and the node at its other end."""
        worker, counter = PHASES[phase]
        nodes = {node.port: node.number for node in self.cluster.nodes}
        sockets = subprocess.check_output(
            ["ss", "-HOtinp", " or ".join(f"dport = :{port}" for port in nodes)], text=True
        )
        found = re.findall(rf":(\d+) +users:.*pid={self.processes.running[worker].pid},.* {counter}:(\d+)", sockets)
        return max(((int(count), nodes[int(port)]) for port, count in found), default=(0, 0))

    def record_peaks(self) -> None:
        for name, process in self.processes.running.items():
            self.peaks[name] = int(peak_mib(process.pid))


def scp(processes: Processes, source: Path, digest: str) -> float:
    """Copies the file through an sshd that listens on loopback and accepts only a temporary key."""
    folder, (port,) = processes.data("ssh"), free_ports(1)
    for key in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
    (folder / "known").write_text(f"[127.0.0.1]:{port} {(folder / 'host.pub').read_text()}")
    (folder / "config").write_text(
        f'ListenAddress 127.0.0.1:{port}\nHostKey "{folder}/host"\nAuthorizedKeysFile "{folder}/user.pub"\n'
        "AuthenticationMethods publickey\nStrictModes no\nPidFile none\nDisableForwarding yes\n"
        "Subsystem sftp internal-sftp\nForceCommand internal-sftp\n"
    )
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)  # sshd needs this empty folder when root starts it
    processes.start("sshd", [shutil.which("sshd") or "/usr/sbin/sshd", "-D", "-e", "-f", folder / "config"])
    processes.wait_for("sshd", lambda: is_open(port), 10)
    options = ["-oIdentitiesOnly=yes", "-oIdentityAgent=none", f'-oUserKnownHostsFile="{folder}/known"']
    command = ["scp", "-BsF", "none", "-P", str(port), "-i", folder / "user", *options]
    began = time.monotonic()
    if not processes.succeeds("scp", [*command, source, f"127.0.0.1:{folder}/copy"], WITHIN_S):
        raise Failed(f"scp failed{processes.tail('scp')}{processes.tail('sshd')}")
    seconds = time.monotonic() - began
    if sha256(folder / "copy") != digest:
        raise Failed("the copy of scp has another hash")
    return seconds


def sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


if __name__ == "__main__":
    sys.exit(main())
