"""Runs the plain tools, and checks results."""

import subprocess
from pathlib import Path

from processes import Failed

WITHIN_S = 600
# Covers the names, permissions, contents and link targets in the folder `files`.
CHECKSUM = "tar --create --sort=name --mtime=@0 --numeric-owner --hard-dereference files | cksum"


def run(folder: Path, *command: object, stdin: bytes = b"") -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, cwd=folder, input=stdin, capture_output=True, timeout=WITHIN_S, check=False)
    if done.returncode != 0:
        raise Failed(f"`{' '.join(words)}` exited with {done.returncode}: {done.stderr.decode(errors='replace')}")
    return done.stdout.decode().strip()


def shell(folder: Path, script: str) -> str:
    return run(folder, "bash", "-euo", "pipefail", "-c", script)


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"{what}: expected {wanted!r}, but found {found!r}")
