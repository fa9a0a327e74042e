"""The release whose interfaces must keep working."""

import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

COMMIT = "56f3687b6ada0f53fae089e49c3f42633994eac2"
HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]


def extract(folder: Path) -> None:
    """Writes the files of the release whose interface can be read without compiling."""
    archive = folder / "release.tar"
    try:
        run("git", "archive", "--output", archive, COMMIT, "api/openapi.json", "client/js", "client/python/src")
    except RuntimeError as error:
        error.add_note(f"The tests need commit {COMMIT:.7}. In a shallow clone, run `git fetch --unshallow`.")
        raise
    run("tar", "-xf", archive, cwd=folder)


def recorded(name: str) -> set[str]:
    """Reads the lines that record.py wrote for an interface."""
    first, *lines = (HERE / "released" / f"{name}.txt").read_text().splitlines()
    if first != header() or not lines:
        raise RuntimeError(f"released/{name}.txt does not describe {COMMIT:.7}: run tests/interfaces/record.py")
    return set(lines)


def header() -> str:
    return f"# Written by record.py from commit {COMMIT:.7}. Do not edit."


def run(*command: str | Path, cwd: Path = ROOT, env: Mapping[str, str] | None = None, timeout_s: int = 120) -> str:
    """Returns the output of a command that must succeed."""
    if not shutil.which(command[0]):
        raise RuntimeError(f"{command[0]} is missing: install it to compare the interfaces")
    done = subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True, timeout=timeout_s, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"`{' '.join(map(str, command))}` failed:\n{done.stderr}")
    return done.stdout
