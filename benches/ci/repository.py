"""The git repository of a trial. Commits need no working tree, so they are cheap at any size."""

import json
import stat
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from ci.commands import run


class File(NamedTuple):
    name: str
    content: bytes
    mode: int = stat.S_IFREG | 0o644


class Repository:
    """A developer's clone, and the `origin` that CI reads. Both have a workflow with these steps."""

    def __init__(self, folder: Path, template: Path, steps: object) -> None:
        self.clone, self.origin = folder / "developer.git", folder / "origin.git"
        workflow = {"name": "CI", "triggers": {"push": {}}, "steps": steps}
        run(folder, "git", "clone", "--bare", template, self.clone)
        self.head = commit(self.clone, "main", [File(".orc/ci.yaml", json.dumps(workflow).encode())], "main^0")
        run(folder, "git", "clone", "--bare", self.clone, self.origin)
        names = run(self.clone, "git", "ls-tree", "-r", "--name-only", "main").splitlines()
        self.edited = max(names, key=lambda name: (name.endswith((".txt", ".rs")), name))

    def add_line(self, branch: str = "main") -> None:
        """Commits one more line on top of `main`, without a push."""
        text = run(self.clone, "git", "show", f"main:{self.edited}") + f"\nA line for {branch}\n"
        self.head = commit(self.clone, branch, [File(self.edited, text.encode())], "main^0")

    def push(self, branch: str = "main") -> None:
        run(self.clone, "git", "push", self.origin, branch)


def commit(folder: Path, branch: str, files: Iterable[File], parent: str | None) -> str:
    head = f"commit refs/heads/{branch}\ncommitter Ann <ann@example.test> {int(time.time())} +0000\ndata 5\nEdit\n"
    parts = [(head + (f"from {parent}\n" if parent else "")).encode()]
    for name, content, mode in files:
        parts += [f"M {mode:o} inline {name}\ndata {len(content)}\n".encode(), content, b"\n"]
    run(folder, "git", "fast-import", "--quiet", "--depth=0", stdin=b"".join(parts))
    return run(folder, "git", "rev-parse", branch)
