"""Reads, follows and posts events."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from .._core.connection import Connection
from .._core.feed import Feed
from .._core.modes import Api, Items, Mode, operation, stream
from .._errors import OrcError
from .._values import present
from ..views import Event
from .reading import Names, follow_events

# A node scans this many events in about the time of one request.
SEARCH_DISTANCE_MIN = 1000


class Events(Api[Mode]):
    """The events of the cluster. `types` are patterns such as `workflow.*`."""

    @operation
    async def post(self, type: str, data: Any = None, *, idempotency_key: str | None = None) -> None:
        """Records an event, which can start runs and end waits. Readers find `data` in `event.data["data"]`."""
        await self._connection.post("/events", present(type=type, data=data), idempotency_key)

    @operation
    async def newest(self, types: Names | None = None, *, limit: int = 50) -> Sequence[Event]:
        """Returns up to `limit` events, newest first."""
        page = await self._connection.get("/events", types=types, limit=limit, sort="-seq")
        return [Event.parse(event) for event in page["items"]]

    @operation
    async def last_seq(self) -> int:
        """Returns the `seq` of the newest event."""
        return await last_seq(self._connection)

    @stream
    async def stream(
        self, types: Names | None = None, *, since: int | None = None, component: str | None = None
    ) -> Items[Event]:
        """Follows events from now, or after the `seq` `since`, without a gap or a duplicate.

        Raises `EventsCompactedError` if the next events are no longer kept.
        """
        feed = Feed(self._connection, "/events/stream", {"types": types, "component": component})
        if since is None:
            since = await last_seq(self._connection)
            feed.pin()
        return follow_events(feed, since, lambda event: event)


async def last_seq(connection: Connection) -> int:
    """Returns the position at which a stream of new events starts."""
    return int((await connection.get("/events", limit=1))["lastSeq"])


async def seq_before(connection: Connection, rev: int) -> int:
    """Returns a position before all events of the log index `rev`, by looking back in growing steps.

    A node has no index of events by run, so a stream from position 0 would scan all events that it keeps.
    """
    try:
        newest, distance = await last_seq(connection), SEARCH_DISTANCE_MIN
        while distance < newest:
            found = (await connection.get("/events", since=newest - distance, limit=1))["items"]
            if found and found[0]["rev"] < rev:
                return int(found[0]["seq"])
            distance *= 2
    except OrcError as error:
        # A task's credential, or a token that is limited to workflows, may read only the events of single runs.
        if error.code not in ("EVENTS_COMPACTED", "FORBIDDEN"):
            raise
    return 0
