"""The releases whose interfaces must keep working."""

import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

# The commit of each release, oldest first.
COMMITS = {
    "0.1.0": "56f3687b6ada0f53fae089e49c3f42633994eac2",
    "0.2.0": "dfac1c465278f50ed9524396de931833994affb2",
    "0.3.0": "84ec72cb6bb025c84868cfc92c502eec38a28428",
}
LATEST = list(COMMITS.values())[-1]
HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]


def extract(commit: str, folder: Path) -> None:
    """Writes the files of the release whose interface can be read without compiling."""
    archive = folder / "release.tar"
    try:
        run("git", "archive", "--output", archive, commit, "api/openapi.json", "client/js", "client/python/src")
    except RuntimeError as error:
        error.add_note(f"The tests need commit {commit:.7}. In a shallow clone, run `git fetch --unshallow`.")
        raise
    run("tar", "-xf", archive, cwd=folder)


def recorded(commit: str, name: str) -> set[str]:
    """Reads the lines that record.py wrote for an interface."""
    file = record_path(commit, name)
    lines = file.read_text().splitlines() if file.exists() else []
    if len(lines) < 2 or lines[0] != header(commit):
        raise RuntimeError(f"{file.relative_to(ROOT)} does not describe {commit:.7}: run tests/interfaces/record.py")
    return set(lines[1:])


def record_path(commit: str, name: str) -> Path:
    return HERE / "released" / commit[:7] / f"{name}.txt"


def header(commit: str) -> str:
    return f"# Written by record.py from commit {commit:.7}. Do not edit."


def run(*command: str | Path, cwd: Path = ROOT, env: Mapping[str, str] | None = None, timeout_s: int = 120) -> str:
    """Returns the output of a command that must succeed."""
    if not shutil.which(command[0]):
        raise RuntimeError(f"{command[0]} is missing: install it to compare the interfaces")
    done = subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True, timeout=timeout_s, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"`{' '.join(map(str, command))}` failed:\n{done.stderr}")
    return done.stdout
