#!/usr/bin/env python3
"""Records the interfaces that only a build reveals, so that the tests need not compile the release.

    ORC_BIN=path/to/the/released/orc tests/interfaces/record.py

Run it after you have set `COMMIT` in release.py to a new release, while api/ and client/ are still unchanged.
"""

import sys

import commands
import rust
from release import COMMIT, HERE, ROOT, header, run


def main() -> None:
    if changed := run("git", "diff", "--name-only", COMMIT, "--", "api/src", "client/src"):
        sys.exit(f"error: these files differ from the release, so check out {COMMIT:.7} first:\n{changed}")
    for name, lines in (("commands", commands.describe(commands.ask)), ("rust", rust.describe(rust.document(ROOT)))):
        (HERE / "released" / f"{name}.txt").write_text("\n".join([header(), *sorted(lines)]) + "\n")


if __name__ == "__main__":
    main()
