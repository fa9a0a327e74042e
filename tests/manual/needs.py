"""Decides what a page does on a machine that lacks a tool or a privilege, as tests/src/needs.rs does for Rust."""

import os
import re
import shutil
import subprocess

from pages import ROOT, require

# Every Debian system has these programs.
ESSENTIAL = {
    "bash", "cat", "cp", "cut", "dirname", "echo", "env", "grep", "install", "ls", "mkdir", "mv", "rm", "sed", "sh",
    "sleep",
}  # fmt: skip
NODE_MIN = 26


class Skipped(Exception):
    """The machine does not meet a need of the page. The message names the need."""


def need(is_met: object, description: str) -> None:
    if not is_met:
        require(os.environ.get("CI") != "true", f"this page needs {description}, and CI skips no test")
        raise Skipped(description)


def find_program(name: str) -> str:
    """A missing program fails the page if the README asks for it, and otherwise skips the page."""
    path = shutil.which(name) or ""
    if name in ESSENTIAL or name in readme_packages():
        require(path, f"`{name}` is not on PATH: install the packages that the README lists")
    need(path, f"`{name}` on PATH")
    if name == "node":
        version = subprocess.run([path, "--version"], capture_output=True, text=True, timeout=60, check=True).stdout
        need(int(version.lstrip("v").split(".")[0]) >= NODE_MIN, f"Node.js {NODE_MIN} or newer")
    return path


def readme_packages() -> list[str]:
    (names,) = re.findall(r"`sudo apt-get install ([^`]+)`", (ROOT / "README.md").read_text(encoding="utf-8"))
    return str(names).split()


def need_bubblewrap() -> None:
    options = "--unshare-all --unshare-user --disable-userns --ro-bind / / --proc /proc --dev /dev true"
    trial = subprocess.run([find_program("bwrap"), *options.split()], capture_output=True, timeout=60, check=False)
    need(trial.returncode == 0, "bubblewrap 0.8 and user namespaces")


def record_skip(page: str, skipped: Skipped) -> str:
    """Adds a line to the list that `make test` counts, and returns it."""
    line = f"skipped {page}: needs {skipped}\n"
    if path := os.environ.get("ORC_TEST_SKIPS"):
        with open(path, "a", encoding="utf-8") as file:
            file.write(line)
    return line
