"""Turns one definition of a method into its async and its blocking form, each with exact types.

A class of the API is generic in its mode, `Async` or `Sync`. At run time, `@operation` and `@stream` look at the
driver of the client. For a type checker, they are descriptors whose overloads look at the mode.
"""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import AsyncGenerator, Callable, Coroutine
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from .._errors import UsageError
from .connection import Connection

T = TypeVar("T")


class Async:
    """The mode of the objects of an `Orchestrator`, as in `RunHandle[Async]`."""


class Sync:
    """The mode of the objects of an `OrchestratorSync`, as in `RunHandle[Sync]`."""


Mode = TypeVar("Mode")
Items = AsyncGenerator[T, None]


class Api(Generic[Mode]):
    """A group of calls."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection


class Stream(Generic[T]):
    """Items for `async for`.

    The stream opens at its first item. Inside `async with`, it opens at once and closes at the end of the block.
    """

    def __init__(self, opening: Callable[[], Coroutine[Any, Any, Items[T]]]) -> None:
        self._opening = opening
        self._items: Items[T] | None = None
        self._was_interrupted = False

    async def _open(self) -> Items[T]:
        if self._items is None:
            self._items = await self._opening()
        return self._items

    def __aiter__(self) -> Stream[T]:
        return self

    async def __anext__(self) -> T:
        if self._was_interrupted:
            raise UsageError("the stream was closed when a wait for its next item was cancelled: open a new stream")
        items = await self._open()
        try:
            return await items.__anext__()
        except (CancelledError, KeyboardInterrupt):
            # This ends the generator, and the next read would look like the regular end of the stream.
            self._was_interrupted = True
            raise

    async def __aenter__(self) -> Stream[T]:
        await self._open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Closes the connection of the stream."""
        if self._items is not None:
            await self._items.aclose()


class StreamSync(Generic[T]):
    """Items for `for`.

    The stream opens at its first item. Inside `with`, it opens at once and closes at the end of the block.
    """

    def __init__(self, stream: Stream[T]) -> None:
        self._stream = stream

    def __iter__(self) -> StreamSync[T]:
        return self

    def __next__(self) -> T:
        try:
            return finish(self._stream.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None

    def __enter__(self) -> StreamSync[T]:
        finish(self._stream.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connection of the stream."""
        finish(self._stream.aclose())


def finish(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise AssertionError("a coroutine of the sync client awaited something other than its driver")


if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")

    class Operation(Generic[P, T]):
        """A method that returns one result."""

        @overload
        def __get__(self, api: Api[Async], owner: object) -> Callable[P, Coroutine[Any, Any, T]]: ...
        @overload
        def __get__(self, api: Api[Sync], owner: object) -> Callable[P, T]: ...
        def __get__(self, api: Any, owner: object) -> Any: ...

    class Streaming(Generic[P, T]):
        """A method that returns many items."""

        @overload
        def __get__(self, api: Api[Async], owner: object) -> Callable[P, Stream[T]]: ...
        @overload
        def __get__(self, api: Api[Sync], owner: object) -> Callable[P, StreamSync[T]]: ...
        def __get__(self, api: Any, owner: object) -> Any: ...


def operation(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Operation[P, T]:
    """Marks a method that the async client returns as a coroutine, and that the sync client finishes."""

    @wraps(method)
    def call(api: Api[Any], /, *args: P.args, **kwargs: P.kwargs) -> Any:
        coroutine = method(api, *args, **kwargs)
        return finish(coroutine) if api._connection.blocks else coroutine

    return call  # type: ignore[return-value]


def stream(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, Items[T]]]) -> Streaming[P, T]:
    """Marks a method that finds the start of a stream and returns the generator of its items."""

    @wraps(method)
    def call(api: Api[Any], /, *args: P.args, **kwargs: P.kwargs) -> Any:
        items = Stream(partial(method, api, *args, **kwargs))
        return StreamSync(items) if api._connection.blocks else items

    return call  # type: ignore[return-value]
