"""The only two places where a client waits: one driver suspends a coroutine, the other blocks its thread.

The rest of the client is written once, as coroutines that await nothing but a driver. The methods of the blocking
driver never suspend, so these coroutines run to their end without an event loop. See `modes.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
import threading
import time
import traceback
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from functools import cached_property, partial
from typing import Any

import httpx

from .._errors import UsageError

BRIEF_CALLS_MAX = 32


class Driver(ABC):
    """Sends requests. A bare transport of httpx follows no redirect, uses no proxy and keeps no cookie."""

    @abstractmethod
    def __init__(self, tls: ssl.SSLContext) -> None: ...

    @contextlib.asynccontextmanager
    async def turn(self, *, is_brief: bool) -> AsyncIterator[None]:
        """Waits until a request may be sent. Long polls never wait, and do not make other calls wait."""
        yield

    @abstractmethod
    async def send(self, request: httpx.Request) -> Response:
        """Returns as soon as the headers have arrived."""

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Waits."""

    @abstractmethod
    async def run_blocking(self, work: Callable[[], None]) -> None:
        """Calls a function that blocks its thread."""

    @abstractmethod
    def signal(self) -> Signal:
        """Returns a signal that is not set."""

    @abstractmethod
    def semaphore(self, count: int) -> contextlib.AbstractAsyncContextManager[None]:
        """Returns a block that at most `count` callers enter at a time."""

    @abstractmethod
    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Runs work in the background. The work must end by itself once the client is closed."""

    @abstractmethod
    async def close(self) -> None:
        """Closes all connections."""


class Signal(ABC):
    """Wakes one caller, once."""

    @abstractmethod
    def set(self) -> None:
        """Ends the wait, even if it has not begun."""

    @abstractmethod
    async def wait(self, seconds: float) -> None:
        """Returns when the signal is set or the time is over."""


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
    """Lends one transport to each request.

    A shared transport compares all its requests with all its connections at every step. With a few hundred calls in
    one `asyncio.gather`, that stalls the event loop until the calls time out.
    """

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: list[httpx.AsyncHTTPTransport] = []
        self._all: set[httpx.AsyncHTTPTransport] = set()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._spawned: set[asyncio.Task[None]] = set()

    @cached_property
    def _permits(self) -> asyncio.Semaphore:
        # In Python 3.9, a semaphore belongs to the loop that is current at its creation.
        return asyncio.Semaphore(BRIEF_CALLS_MAX)

    @contextlib.asynccontextmanager
    async def turn(self, *, is_brief: bool) -> AsyncIterator[None]:
        self._loop = self._loop or asyncio.get_running_loop()
        if self._loop is not asyncio.get_running_loop():
            raise UsageError(
                "the connections of this client belong to another event loop: create a client in each loop"
            )
        async with self._permits if is_brief else contextlib.AsyncExitStack():
            yield

    async def send(self, request: httpx.Request) -> Response:
        transport = self._idle.pop() if self._idle else httpx.AsyncHTTPTransport(verify=self._tls)
        self._all.add(transport)
        request.extensions["trace"] = _Opening(lambda: transport not in self._all).trace
        try:
            return _AsyncResponse(await transport.handle_async_request(request), partial(self._take_back, transport))
        except BaseException:
            await self._take_back(transport)
            raise

    async def _take_back(self, transport: httpx.AsyncHTTPTransport) -> None:
        if len(self._idle) < BRIEF_CALLS_MAX:
            self._idle.append(transport)
        else:
            self._all.discard(transport)
            await transport.aclose()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def run_blocking(self, work: Callable[[], None]) -> None:
        await asyncio.to_thread(work)

    def signal(self) -> Signal:
        return _AsyncSignal()

    def semaphore(self, count: int) -> contextlib.AbstractAsyncContextManager[None]:
        return asyncio.Semaphore(count)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._spawned.add(task)
        task.add_done_callback(self._spawned.discard)

    async def close(self) -> None:
        while self._all:
            await self._all.pop().aclose()
        if self._spawned:
            await asyncio.wait(self._spawned)


class _Opening:
    """Closes a connection that is given up while it opens. Until it is open, its transport does not know of it."""

    def __init__(self, is_client_closed: Callable[[], bool]) -> None:
        self._is_client_closed = is_client_closed
        self._stream: Any = None

    async def trace(self, event: str, details: Mapping[str, Any]) -> None:
        """Receives the steps of one request from httpx."""
        if event == "connection.connect_tcp.complete":
            self._stream = details["return_value"]
        elif event == "connection.connect_tcp.failed":
            if stream := _dropped_stream(details["exception"]):
                await stream.aclose()
        elif event == "connection.start_tls.failed":
            await self._stream.aclose()
        elif event == "http11.send_request_headers.started" and self._is_client_closed():
            # An error at its first use closes the connection.
            raise httpx.ConnectError("the client is closed")


def _dropped_stream(error: BaseException | None) -> Any:
    """Finds the stream that `anyio.connect_tcp` drops if it is cancelled or times out just after it has connected.

    Only the frame of that call still has the stream. Newer versions of anyio close it, but none runs on Python 3.9.
    """
    while error is not None:
        for frame, _ in traceback.walk_tb(error.__traceback__):
            if frame.f_code.co_name == "connect_tcp" and (stream := frame.f_locals.get("connected_stream")):
                return stream
        error = error.__context__
    return None


class _AsyncSignal(Signal):
    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        timer = asyncio.get_running_loop().call_later(seconds, self.set)
        try:
            await self._event.wait()
        finally:
            timer.cancel()


class _AsyncResponse(Response):
    def __init__(self, response: httpx.Response, give_back: Callable[[], Awaitable[None]]) -> None:
        super().__init__(response)
        self._chunks = response.aiter_bytes()
        self._give_back = give_back

    async def read(self) -> bytes:
        async for chunk in self._chunks:
            return chunk
        return b""

    async def close(self) -> None:
        try:
            await self._response.aclose()
        finally:
            await self._give_back()


class BlockingDriver(Driver):
    """The number of threads limits the number of requests."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        # Streams and long polls each hold a connection, so a limit would let them starve other calls.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=BRIEF_CALLS_MAX)
        self._new_transport = partial(httpx.HTTPTransport, verify=tls, limits=limits)
        self._by_process = {os.getpid(): self._new_transport()}

    @property
    def _transport(self) -> httpx.HTTPTransport:
        """After a fork, two processes on one connection would read each other's answers."""
        process = os.getpid()
        return self._by_process.get(process) or self._by_process.setdefault(process, self._new_transport())

    async def send(self, request: httpx.Request) -> Response:
        return _BlockingResponse(self._transport.handle_request(request))

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251

    async def run_blocking(self, work: Callable[[], None]) -> None:
        work()

    def signal(self) -> Signal:
        return _BlockingSignal()

    def semaphore(self, count: int) -> contextlib.AbstractAsyncContextManager[None]:
        return _BlockingSemaphore(count)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        def run() -> None:
            with contextlib.suppress(StopIteration):
                work.send(None)

        threading.Thread(target=run, name="orc-waits", daemon=True).start()

    async def close(self) -> None:
        self._transport.close()


class _BlockingSignal(Signal):
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, seconds: float) -> None:
        self._event.wait(seconds)


class _BlockingSemaphore(threading.Semaphore):
    async def __aenter__(self) -> None:
        self.acquire()

    async def __aexit__(self, *_: object) -> None:
        self.release()


class _BlockingResponse(Response):
    def __init__(self, response: httpx.Response) -> None:
        super().__init__(response)
        self._chunks = response.iter_bytes()

    async def read(self) -> bytes:
        return next(self._chunks, b"")

    async def close(self) -> None:
        self._response.close()
