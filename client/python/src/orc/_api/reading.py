"""The ways to read more than one answer: pages of a list, long polls, events and logs."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeVar

from .._core.connection import Connection, decode
from .._core.feed import Feed
from .._core.modes import Items
from .._core.nodes import PAUSE_MIN, logger
from .._core.wait_reports import reported_wait
from .._errors import EventsCompactedError, OrcError, UsageError
from .._values import Duration, seconds
from ..views import Event, LogLine, RunView, TaskView, View

V = TypeVar("V", bound=View)
Ending = TypeVar("Ending", RunView, TaskView)
Names = Iterable[str]
"""One name as text, or several names."""

PAGE_SIZE = 200


async def pages(connection: Connection, view: type[V], path: str, **query: Any) -> Items[V]:
    """Yields the items of a list, and requests each page when it is needed."""
    cursor = None
    while True:
        page = await connection.get(path, **query, limit=PAGE_SIZE, cursor=cursor)
        for item in page["items"]:
            yield view.parse(item)
        if not (cursor := page.get("nextCursor")):
            return


def label_filter(labels: Mapping[str, str] | None) -> str | None:
    """Returns the filter for items that have all of these labels."""
    pairs = [f"{name}:{value}" for name, value in (labels or {}).items()]
    if any("," in pair or ";" in pair for pair in pairs):
        raise UsageError(f"lists cannot be filtered by a label with a comma or a semicolon: {labels!r}")
    return ";".join(pairs) or None


async def wait_for_end(
    connection: Connection, view: type[Ending], id: str, path: str, timeout: Duration | None
) -> Ending:
    """Polls the run or task at `path` until it has ended."""
    deadline = math.inf if timeout is None else time.monotonic() + seconds(timeout)
    with reported_wait(id):
        while True:
            current = view.parse(await connection.waits.next(id, path, max(deadline - time.monotonic(), 0)))
            if current.ended:
                return current
            if time.monotonic() >= deadline:
                detail = f"{current.id} is still {current.status} at the end of the timeout"
                raise OrcError("DEADLINE_EXCEEDED", detail, hint="wait again, or cancel it", retryable=True)
            # A node that shuts down answers at once.
            await connection.driver.sleep(PAUSE_MIN)


async def follow_events(
    feed: Feed,
    position: int,
    convert: Callable[[Event], V],
    is_last: Callable[[Event], bool] | None = None,
    *,
    allows_gap: bool = False,
) -> Items[V]:
    """Yields each event after `position` once. With `allows_gap`, those before the first one may have been deleted."""
    try:
        while True:
            frame = await feed.next(position)
            if frame.event == "reset":
                first_seq = decode(frame.data)["firstSeq"]
                if not allows_gap:
                    raise EventsCompactedError(first_seq)
                position = first_seq - 1
            elif not frame.data:
                position = max(position, int(frame.id))
            elif (event := Event.parse(decode(frame.data))).seq > position:
                position, allows_gap = event.seq, False
                yield convert(event)
                if is_last and is_last(event):
                    return
    finally:
        await feed.close()


async def follow_log(connection: Connection, path: str, **query: Any) -> Items[LogLine]:
    """Yields each line of the run or task at `path` once, until it has ended."""
    feed, cursor = Feed(connection, f"{path}/logs/stream", query), None
    try:
        while True:
            if page := decode((await feed.next(cursor)).data):
                for line in page["items"]:
                    yield LogLine.parse(line)
                cursor = page["next"]
                if page.get("ended"):
                    _report_missing(page)
                    return
    finally:
        await feed.close()


async def read_log(connection: Connection, path: str, **query: Any) -> Items[LogLine]:
    """Yields the lines that the run or task at `path` has logged so far."""
    while True:
        page = await connection.get(f"{path}/logs", **query)
        for line in page["items"]:
            yield LogLine.parse(line)
        if not page.get("more"):
            _report_missing(page)
            return
        query = {**query, "tail": None, "from": page["next"]}


def _report_missing(page: Mapping[str, Any]) -> None:
    if missing := page.get("missing"):
        logger.warning("the log may be incomplete, because these nodes did not answer: %s", ", ".join(missing))
