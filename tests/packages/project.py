"""A user's folder outside the checkout, in which the commands of a manual page run."""

import os
import re
import signal
import subprocess
import tempfile
import tomllib
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from compare import output_matches
from pages import ROOT, Example, Page
from processes import environment

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
LICENSE = (ROOT / "LICENSE").read_text()
# The repository has no public address, so the pages show this one.
URL_ON_PAGES = "https://git.example.com/orc.git"
# The longest command is the first build of the Rust library on a busy machine.
TIMEOUT_SECONDS = 900
# A search path could supply a library that is not installed. With the flags of `make --jobs`, cargo prints a warning.
NOT_INHERITED = {"NODE_PATH", "PYTHONPATH", "MYPYPATH", "MAKEFLAGS", "MFLAGS"}


class Project:
    def __init__(self, folder: Path, repository: Path, variables: Mapping[str, str]) -> None:
        if folder.is_relative_to(ROOT):
            raise RuntimeError(f"{folder} is inside the checkout: set TMPDIR to a folder outside of it")
        self.folder = folder
        self.repository = repository
        self.environment = {name: value for name, value in environment().items() if name not in NOT_INHERITED}
        self.environment |= variables

    def follow(self, *examples: Example) -> None:
        """Saves the files and runs the commands. A command must print the output that its page shows, if any."""
        for example in examples:
            if example.file_name:
                self.save(example.file_name, example.text)
                continue
            shown, actual = example.shown_output, self.run(example.text)
            if shown and not output_matches(shown, actual):
                raise AssertionError(f"`{example.text}`: the page shows:\n{shown}the output is:\n{actual}")

    def save(self, name: str, text: str) -> None:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")

    def run(self, command: str, exit_code: int = 0) -> str:
        """Runs a shell command and returns stdout and stderr together, as a terminal shows them."""
        command = command.replace(URL_ON_PAGES, self.repository.as_uri())
        if re.search(r"https?://", command):
            raise AssertionError(f"`{command}` has another URL than {URL_ON_PAGES}")
        with tempfile.TemporaryFile("w+", encoding="utf-8", errors="replace") as log:
            shell = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", command],
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            try:
                with suppress(subprocess.TimeoutExpired):
                    shell.wait(TIMEOUT_SECONDS)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(shell.pid, signal.SIGKILL)
            log.seek(0)
            output = log.read()
        if shell.wait() != exit_code:
            raise AssertionError(f"`{command}` exited with {shell.returncode}, not {exit_code}:\n{output}")
        return output


def quick_start(page: Page) -> list[Example]:
    """Returns the program at the top of a page, and the command that runs it."""
    program, command = page.examples[:2]
    if not (program.file_name and command.is_command and command.shown_output):
        raise AssertionError(f"{page.name} must begin with a file to save, a command and its output")
    return [program, command]


def commands(page: Page, pattern: str) -> list[Example]:
    """Returns the commands of a page whose beginning matches `pattern`."""
    found = [example for example in page.examples if example.is_command and re.match(pattern, example.text)]
    if not found:
        raise AssertionError(f"{page.name} has no command that matches {pattern!r}")
    return found


def inline_command(page: Page, pattern: str) -> str:
    """Returns the one command in the text or tables of a page whose beginning matches `pattern`."""
    found = [span for span in page.code_spans if re.match(pattern, span)]
    if len(found) != 1:
        raise AssertionError(f"{page.name} must have one command that matches {pattern!r}, but has {found}")
    return found[0]
