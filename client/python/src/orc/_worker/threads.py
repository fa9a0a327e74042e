"""The threads in which blocking handlers and steps run, and the event loop of a blocking caller."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import queue
import threading
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")


class Threads:
    """Its callers limit how many calls run, and with that the number of threads.

    The threads are daemons, unlike those of a `ThreadPoolExecutor`, so a stuck handler cannot keep the process alive.
    """

    def __init__(self) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._thread_count = 0
        self._job_count = 0

    def run(self, call: Callable[[], T]) -> asyncio.Future[T]:
        """Starts a call that raises no exception. The future must not be cancelled."""
        loop, variables = asyncio.get_running_loop(), contextvars.copy_context()
        future: asyncio.Future[T] = loop.create_future()

        def job() -> None:
            result = variables.run(call)
            # The thread can outlive the loop.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(end, result)

        def end(result: T) -> None:
            self._job_count -= 1
            future.set_result(result)

        self._job_count += 1
        if self._job_count > self._thread_count:
            self._thread_count += 1
            threading.Thread(target=self._work, name=f"orc-handler-{self._thread_count}", daemon=True).start()
        self._jobs.put(job)
        return future

    def close(self) -> None:
        """Ends each thread as soon as it is free."""
        for _ in range(self._thread_count):
            self._jobs.put(None)

    def _work(self) -> None:
        while job := self._jobs.get():
            job()


def in_own_loop(main: Callable[[], Awaitable[T]]) -> T:
    """Unlike `asyncio.run`, this leaves the current loop of the thread as it is."""
    loop = asyncio.new_event_loop()
    try:
        result = loop.run_until_complete(main())
        if remaining := asyncio.all_tasks(loop):
            for task in remaining:
                task.cancel()
            loop.run_until_complete(asyncio.wait(remaining, timeout=1))
        loop.run_until_complete(loop.shutdown_asyncgens())
        return result
    finally:
        loop.close()
