"""Makes the small repositories of these tests."""

import subprocess
from pathlib import Path


def commit(folder: Path) -> None:
    """Commits all files of a folder, which becomes a repository if it is none."""
    author = "-c user.name=CI -c user.email=ci@example.test"
    for command in ("init -b main", "add .", f"{author} commit --allow-empty -m Change"):
        subprocess.run(["git", *command.split()], cwd=folder, check=True, capture_output=True)
