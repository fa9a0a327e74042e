"""Records the suites that have passed in their full size, so that an interrupted `.ci/run --all` can resume."""

import json
import os
import tempfile
from contextlib import suppress
from pathlib import Path

from sizes import git


class Passes:
    """The suites that have passed on the files in the current folder. Passes on any other files are ignored."""

    def __init__(self, file: Path) -> None:
        self.file, self.tree = file, current_tree()
        self.has_seen_edit = False
        self.seconds: dict[str, int] = {}
        # The record is missing, or is for other files, or a kill has cut it off.
        with suppress(FileNotFoundError, KeyError, TypeError, ValueError):
            self.seconds = json.loads(file.read_text())[self.tree]

    def add(self, suite: str, seconds: int) -> None:
        """After an edit during the run, it is unknown which files a suite has tested, so no further pass counts."""
        self.has_seen_edit |= current_tree() != self.tree
        if not self.has_seen_edit:
            self.seconds[suite] = seconds
            self.file.write_text(json.dumps({self.tree: self.seconds}))

    def forget(self) -> None:
        self.file.unlink(missing_ok=True)


def current_tree() -> str:
    """The id that git would give to the files, with uncommitted changes and new files."""
    with tempfile.TemporaryDirectory() as folder:
        own_index = os.environ | {"GIT_INDEX_FILE": f"{folder}/index"}
        git("read-tree", "HEAD", env=own_index)
        git("add", "--all", env=own_index)
        return git("write-tree", env=own_index)
