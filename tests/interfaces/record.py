#!/usr/bin/env python3
"""Records the interfaces that only a build reveals, so that the tests need not compile the release.

    ORC_BIN=path/to/the/released/orc tests/interfaces/record.py

Run it after you have added a release to `COMMITS` in release.py, while api/ and client/ are still unchanged.
"""

import sys

import commands
import rust
from release import LATEST, ROOT, header, record_path, run


def main() -> None:
    if changed := run("git", "diff", "--name-only", LATEST, "--", "api/src", "client/src"):
        sys.exit(f"error: these files differ from the release, so check out {LATEST:.7} first:\n{changed}")
    for name, lines in (("commands", commands.describe(commands.ask)), ("rust", rust.describe(rust.document(ROOT)))):
        file = record_path(LATEST, name)
        file.parent.mkdir(exist_ok=True)
        file.write_text("\n".join([header(LATEST), *sorted(lines)]) + "\n")


if __name__ == "__main__":
    main()
