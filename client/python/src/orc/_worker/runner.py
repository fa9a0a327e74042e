"""Runs handlers: coroutines in the event loop, blocking functions in threads."""

from __future__ import annotations

import asyncio
import inspect
import traceback
from typing import Any, Union

from .._core.nodes import logger
from .._core.wait_reports import WaitReporter, current_reporter
from .._errors import UsageError
from .._functions.execution import execute
from .._values import Encoder, json_bytes
from .blocking import Turns
from .capture import captured
from .channel import Channel
from .context import Context
from .failures import ParkedError, PayloadError, TaskError, crashed, find_task_error
from .handlers import Handler
from .journals import ClusterHost
from .threads import Threads

Outcome = Union[bytes, TaskError]
"""The encoded output of a handler, or its failure."""


class Runner:
    """Its callers limit how many handlers run."""

    def __init__(self, encoder: Encoder, captures_output: bool, channel: Channel, draining: asyncio.Event) -> None:
        self._channel = channel
        self._draining = draining
        self._captures_output = captures_output
        self._encoder = encoder
        self._loop = asyncio.get_running_loop()
        self._running: set[asyncio.Future[Outcome]] = set()
        self._threads = Threads()
        self._turns = Turns()

    def start(self, handler: Handler[..., Any], payload: Any, context: Context | None) -> asyncio.Future[Outcome]:
        """Returns a future that is done when the handler has really ended. Read it with `outcome`."""
        running: asyncio.Future[Outcome]
        if handler.is_async:
            running = self._loop.create_task(self._await(handler, payload, context))
        else:
            running = self._threads.run(lambda: self._call(handler, payload, context))
        self._running.add(running)
        running.add_done_callback(self._running.discard)
        return running

    async def close(self, grace: float) -> None:
        """Interrupts all handlers, gives them time to clean up, and ends the threads that are free."""
        self._threads.close()
        for running in self._running:
            interrupt(running)
        if self._running:
            await asyncio.wait(self._running, timeout=grace)

    def encode(self, output: Any) -> Outcome:
        """Writes an output as JSON."""
        if inspect.iscoroutine(output):
            output.close()
            detail = "the handler returned a coroutine: await it in an `async def`, also in a decorator's wrapper"
            return TaskError("INVALID_OUTPUT", detail, retryable=False)
        try:
            return json_bytes(output, self._encoder)
        except UsageError as error:
            return TaskError("INVALID_OUTPUT", error.detail, retryable=False)

    async def _await(self, handler: Handler[..., Any], payload: Any, context: Context | None) -> Outcome:
        await self._turns.take()
        self._report_waits(context)
        try:
            with captured(context if self._captures_output else None):
                if context and handler._takes_flow:
                    host = ClusterHost(context, self._encoder, self._threads, self._channel, self._draining)
                    return self.encode(await execute(handler.apply, payload, host, context._journal_length))
                return self.encode(await handler.apply(payload, context))
        except (asyncio.CancelledError, KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:
            return _failure(handler, context, error)
        finally:
            _record_end(context)

    def _call(self, handler: Handler[..., Any], payload: Any, context: Context | None) -> Outcome:
        self._report_waits(context)
        try:
            with captured(context if self._captures_output else None):
                return self.encode(handler.apply(payload, context))
        except BaseException as error:
            return _failure(handler, context, error)
        finally:
            _record_end(context)

    def _report_waits(self, context: Context | None) -> None:
        post = self._channel.post
        current_reporter.set(WaitReporter(self._loop, post, context.task_id, context.token) if context else None)


def interrupt(running: asyncio.Future[Outcome]) -> None:
    """Raises `CancelledError` in a coroutine. A thread cannot be interrupted."""
    if isinstance(running, asyncio.Task):
        running.cancel()


def is_current(running: asyncio.Future[Outcome] | None) -> bool:
    """Whether the caller is the coroutine of this handler, and not one of its other tasks or threads."""
    try:
        return running is not None and running is asyncio.current_task()
    except RuntimeError:
        return False


def outcome(running: asyncio.Future[Outcome]) -> Outcome:
    """Returns the outcome of a handler that has ended."""
    if running.cancelled():
        return crashed(asyncio.CancelledError())
    error = running.exception()
    return running.result() if error is None else crashed(error)


def _record_end(context: Context | None) -> None:
    if context:
        context._ended_in_time = context._is_in_time()


def _failure(handler: Handler[..., Any], context: Context | None, error: BaseException) -> TaskError:
    found = find_task_error(error)
    if isinstance(found, ParkedError):
        return found
    if isinstance(error, PayloadError):
        # The other workers may have newer code.
        error._no_verdict = (None, "code")
    if not isinstance(error, TaskError):
        logger.error("the handler of %s raised an exception", handler.name, exc_info=error)
    elif (error.__cause__ if error.__suppress_context__ else error.__context__) is None:
        return error
    elif context is None:
        logger.warning("the handler of %s failed", handler.name, exc_info=error)
    if context:
        context.log("".join(traceback.format_exception(type(error), error, error.__traceback__)), stream="stderr")
    return crashed(error) if found is None else found
