"""A stream of server-sent events that continues on another node when its connection breaks."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any

import httpx

from .._errors import OrcError
from .connection import Call, Connection
from .drivers import Response
from .nodes import logger
from .sse import Frame, Parser


class Feed:
    """Opening the first connection has the deadline of a call. After that, the feed reconnects without a limit."""

    def __init__(self, connection: Connection, path: str, query: Mapping[str, Any]) -> None:
        self._connection = connection
        self._path = path
        self._query = query
        # The id of the cluster in which the event ids of this stream are valid.
        self._cluster: str | None = None
        self._response: Response | None = None
        self._parser = Parser()
        self._frames: deque[Frame] = deque()
        self._next_position: int | None = None
        # The number of connections in a row that delivered no frame.
        self._failure_count = 0

    def pin(self) -> None:
        """Ties the stream to the cluster from which the client has just read its start."""
        self._cluster = self._connection.cluster

    async def next(self, last_id: str | int | None) -> Frame:
        """Returns the next frame. A new connection starts after `last_id`."""
        while not self._frames:
            if self._response is None:
                await self._connect(last_id)
                continue
            try:
                chunk = await self._response.read()
            except httpx.RequestError:
                chunk = b""
            if chunk:
                self._frames.extend(self._parser.push(chunk))
            else:
                await self.close()
        self._failure_count = 0
        return self._frames.popleft()

    async def close(self) -> None:
        """Closes the current connection."""
        response, self._response = self._response, None
        if response is not None:
            await response.close()

    async def _connect(self, last_id: str | int | None) -> None:
        await self._connection.driver.sleep(self._connection.nodes.pause(self._failure_count))
        self._failure_count += 1
        headers = {} if last_id is None else {"last-event-id": str(last_id)}
        call = Call("GET", self._path, query=self._query, headers=headers, streams=True)
        try:
            answer = await self._connection.send(call, self._next_position)
        except OrcError as error:
            if self._next_position is None or not (error.retryable or (error.status or 0) >= 500):
                raise
            logger.warning("the stream %s cannot resume and keeps trying: %s", self._path, error.detail)
            self._next_position += 1
        else:
            self._response, self._parser, self._next_position = answer.response, Parser(), answer.position + 1
            self._check_cluster(answer.response.headers.get("orc-cluster"))

    def _check_cluster(self, cluster: str | None) -> None:
        self._cluster = self._cluster or cluster
        if cluster and cluster != self._cluster:
            detail = "the stream cannot resume, because its cluster was replaced or restored from a backup"
            raise OrcError("CLUSTER_REPLACED", detail, hint="read the current state again, then open a new stream")
