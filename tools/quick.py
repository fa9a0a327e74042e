"""Runs clippy and the unit tests of the crates whose files differ from a commit: `make quick`.

    python3 tools/quick.py COMMIT

The crates that depend on a changed one are left out, and so are the tests with nodes. `make check` has both.
"""

import json
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from build import processors

# A change of these files can affect every crate.
SHARED_FILES = (".cargo/config.toml", "Cargo.lock", "Cargo.toml", "clippy.toml")
SIMULATION = "orc-simulation"


@dataclass(frozen=True)
class Crate:
    name: str
    # Relative to the root of the workspace.
    folder: Path
    has_library: bool


def main(base: str) -> int:
    crates = changed_crates(changed_files(base), workspace_crates())
    if not crates:
        print(f"make quick: nothing was checked, because no crate differs from {base}. BASE=commit names another")
        return 0
    for command in commands_for(crates):
        print(shlex.join(command), flush=True)
        if code := subprocess.run(command, check=False).returncode:
            return code
    print(f"make quick: passed for {', '.join(crate.name for crate in crates)}")
    return 0


def changed_files(base: str) -> list[str]:
    """Includes new files, and both paths of a moved one."""
    changed = output_of("git", "diff", "-z", "--name-only", "--no-renames", base, "--")
    new = output_of("git", "ls-files", "-z", "--others", "--exclude-standard")
    return (changed + new).split("\0")[:-1]


def workspace_crates() -> list[Crate]:
    workspace = json.loads(output_of("cargo", "metadata", "--no-deps", "--format-version=1"))
    return [
        Crate(
            package["name"],
            Path(package["manifest_path"]).parent.relative_to(workspace["workspace_root"]),
            any({"lib", "proc-macro"} & set(target["kind"]) for target in package["targets"]),
        )
        for package in workspace["packages"]
    ]


def changed_crates(files: list[str], crates: list[Crate]) -> list[Crate]:
    """A file belongs to the innermost crate around it."""
    if any(file in SHARED_FILES for file in files):
        return crates
    by_folder = {crate.folder: crate for crate in crates}
    owners = {next((by_folder[folder] for folder in Path(file).parents if folder in by_folder), None) for file in files}
    return [crate for crate in crates if crate in owners]


def commands_for(crates: list[Crate]) -> list[list[str]]:
    """Selecting the simulation too gives the dependencies the features of `make test`: see the Makefile."""
    others = [crate for crate in crates if crate.name != SIMULATION]
    packages = [f"--package={name}" for name in (*(crate.name for crate in others), SIMULATION)]
    commands = []
    if others:
        commands.append(["cargo", "quick-clippy", *packages, "--all-targets", "--", "-D", "warnings"])
    if others != crates:
        commands.append(["make", "--no-print-directory", "lint-simulation"])
    if any(crate.has_library for crate in others):
        # Many tests wait for timers, so more tests run at once than there are processors.
        commands.append(["cargo", "quick-test", *packages, "--lib", "--", "--quiet", f"--test-threads={processors() + 4}"])
    return commands


def output_of(*command: str) -> str:
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"error: `{shlex.join(command)}` failed, so the changed crates are unknown")
    return done.stdout


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
