"""The only two places where a client waits: one driver suspends a coroutine, the other blocks its thread.

The rest of the client is written once, as coroutines that await nothing but a driver. The methods of the blocking
driver never suspend, so these coroutines run to their end without an event loop. See `modes.py`.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from abc import ABC, abstractmethod

import httpx

# Streams and long polls each hold a connection, so a limit would let them starve other calls.
LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=32)


class Driver(ABC):
    """Sends requests. A bare transport of httpx follows no redirect, uses no proxy and keeps no cookie."""

    @abstractmethod
    def __init__(self, tls: ssl.SSLContext) -> None: ...

    @abstractmethod
    async def send(self, request: httpx.Request) -> Response:
        """Returns as soon as the headers have arrived."""

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Waits."""

    @abstractmethod
    async def close(self) -> None:
        """Closes all connections."""


class Response(ABC):
    """A response whose body is still arriving."""

    def __init__(self, response: httpx.Response) -> None:
        self.status = response.status_code
        self.headers = response.headers
        self._response = response

    @abstractmethod
    async def read(self) -> bytes:
        """Returns the next chunk, which is empty at the end of the body."""

    @abstractmethod
    async def close(self) -> None:
        """Releases the connection."""


class AsyncDriver(Driver):
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._transport = httpx.AsyncHTTPTransport(verify=tls, limits=LIMITS)

    async def send(self, request: httpx.Request) -> Response:
        return _AsyncResponse(await self._transport.handle_async_request(request))

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        await self._transport.aclose()


class _AsyncResponse(Response):
    def __init__(self, response: httpx.Response) -> None:
        super().__init__(response)
        self._chunks = response.aiter_bytes()

    async def read(self) -> bytes:
        async for chunk in self._chunks:
            return chunk
        return b""

    async def close(self) -> None:
        await self._response.aclose()


class BlockingDriver(Driver):
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._transport = httpx.HTTPTransport(verify=tls, limits=LIMITS)

    async def send(self, request: httpx.Request) -> Response:
        return _BlockingResponse(self._transport.handle_request(request))

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def close(self) -> None:
        self._transport.close()


class _BlockingResponse(Response):
    def __init__(self, response: httpx.Response) -> None:
        super().__init__(response)
        self._chunks = response.iter_bytes()

    async def read(self) -> bytes:
        return next(self._chunks, b"")

    async def close(self) -> None:
        self._response.close()
