"""Runs the commands and examples of the manual against real nodes.

    ORC_BIN=target/debug/orc python3 tests/manual/run.py [--verbose] [PAGE...]

Each page gets its own temporary folder and loopback ports. The code blocks of a page are treated as follows:

- A block after the words "this as `NAME`:" is saved as that file.
- Each command of a `console` block, and each `sh` block, must exit with 0.
- If a page shows output, the real output must match it, apart from ids and times. `…` stands for omitted text.
- Any other block must be tested in scenarios.py, or listed with a reason in not_run.py.

A page can start only the programs that its scenario allows. If the machine lacks one that the README does not list,
the page is skipped.

The pages in docs/libraries use the libraries of this checkout. They need Node.js 26 or newer, and this program must
run in a Python that has `httpx` and `websockets`.

MANUAL_TIMEOUT sets the seconds to wait for one command or condition (default: 120).
"""

import argparse
import os
import signal
import sys
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from needs import Skipped, record_skip
from not_run import NOT_RUN, check_inline_commands, check_listed_examples
from pages import ROOT, Failure, page_names, read_page
from sandbox import Sandbox, interrupted
from scenarios import SCENARIOS
from session import Session


@dataclass
class Result:
    outcome: Literal["passed", "failed", "skipped"]
    report: str


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pages", nargs="*", metavar="PAGE", help="a path such as docs/start.md (default: all pages)")
    parser.add_argument("-v", "--verbose", action="store_true", help="print each command with its real output")
    parser.add_argument("-j", "--jobs", type=int, default=4, help="the number of pages that run at once (default: 4)")
    arguments = parser.parse_args()
    orc = Path(os.environ.get("ORC_BIN", "")).resolve()
    if not orc.is_file():
        parser.error("set ORC_BIN to the path of the `orc` program")
    names = [os.path.relpath(Path(path).resolve(), ROOT) for path in arguments.pages] or page_names()
    if unknown := {*names, *SCENARIOS, *NOT_RUN} - set(page_names()):
        parser.error(f"not pages of the manual: {sorted(unknown)}")

    # After a signal, the running pages fail at their next wait and clean up.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: interrupted.set())
    counts: Counter[str] = Counter()
    with ThreadPoolExecutor(arguments.jobs) as pool:
        for result in pool.map(lambda name: test_page(name, orc, arguments.verbose), names):
            print(result.report, end="", flush=True)
            counts[result.outcome] += 1
    print(f"manual: {counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
    return 1 if counts["failed"] else 0


def test_page(name: str, orc: Path, verbose: bool) -> Result:
    if interrupted.is_set():
        return Result("failed", "")
    started = time.monotonic()
    page = read_page(name)
    with ExitStack() as cleanup:
        session = Session(page, Sandbox(orc, cleanup))
        try:
            check_inline_commands(session)
            listed_count = check_listed_examples(session)
            if scenario := SCENARIOS.get(name):
                scenario(session)
            session.follow()
            session.finish()
        except Skipped as skipped:
            return Result("skipped", record_skip(name, skipped))
        except (Failure, OSError, LookupError, ValueError) as error:
            reason = str(error) if isinstance(error, Failure) else traceback.format_exc()
            return Result("failed", f"{''.join(session.transcript)}FAILED {name}:{session.line}: {reason}\n")
    counts = f"{len(page.examples) - listed_count} run, {listed_count} not run"
    summary = f"ok {name}: {counts}, {time.monotonic() - started:.1f} s\n" if page.examples else ""
    return Result("passed", ("".join(session.transcript) if verbose else "") + summary)


if __name__ == "__main__":
    sys.exit(main())
