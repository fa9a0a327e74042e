"""The worker, and the ways to start and stop it."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import os
import re
import signal
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar
from uuid import uuid4

from .. import __version__
from .._core.nodes import Nodes, logger
from .._errors import UsageError
from .._values import Duration, Encoder, encode_json, seconds
from .handlers import Handler, MessageHandler, Task
from .runtime import Runtime
from .settings import Settings
from .threads import in_own_loop

H = TypeVar("H", bound="Handler[..., Any]")

SLOTS_MAX = 100_000
CONNECT_TIMEOUT = 30.0
# A generated id is never used again, so the cluster may forget it.
GENERATED_ID_TTL_MS = 3_600_000


class Worker:
    """Executes tasks and answers messages. It reconnects to any node, and keeps its attempts meanwhile.

    `run()` blocks, and `await serve()` runs inside an event loop. With `async with` or `with`, the worker runs in the
    background of the block, and drains at its end.

    A worker gives up with an `OrcError` if a node refuses it (`UNAUTHENTICATED`, `FORBIDDEN`), if another worker takes
    its id (`SUPERSEDED`), if its attempts outlast a drain (`DRAIN_TIMEOUT`), or if too many handlers never end
    (`HANDLERS_STUCK`).
    """

    def __init__(
        self,
        tasks: Iterable[Task[..., Any]] = (),
        *,
        messages: Iterable[MessageHandler[..., Any]] = (),
        slots: int | None = None,
        id: str | None = None,
        name: str | None = None,
        labels: Mapping[str, str] | None = None,
        nodes: str | Iterable[str] | None = None,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        cancel_grace: Duration = 5,
        drain_timeout: Duration = 30,
        encoder: Encoder = encode_json,
        follow_leader: bool = True,
        capture_output: bool = True,
    ) -> None:
        """Checks the arguments, without connecting.

        Args:
            tasks: Functions that `@task` or `@function` has marked.
            messages: Functions that `@message` has marked.
            slots: How many tasks run at once. Default: the number of processors.
            id: The component id, to which messages are sent. Default: a new random one.
            name: A name for people. Default: the id.
            labels: Labels that tasks can require.
            nodes: As for `Orchestrator`.
            token: As for `Orchestrator`. It needs the role `worker`.
            token_file: As for `Orchestrator`.
            ca: As for `Orchestrator`.
            cancel_grace: How long the failure of a stopped attempt waits for its handler to end.
            drain_timeout: How long attempts may continue after `stop()` or a signal.
            encoder: Writes outputs and replies as JSON.
            follow_leader: With several addresses, the worker connects to the leader, and moves to the next one.
            capture_output: Copies what a task's handler prints or logs to the standard streams into the task's log.
        """
        actions, types = _by_name(tasks, Task, "task"), _by_name(messages, MessageHandler, "message")
        slots = (os.cpu_count() or 1) if slots is None else slots
        labels = dict(labels or {})
        if not (type(slots) is int and 1 <= slots <= SLOTS_MAX):
            raise UsageError(f"`slots` must be an integer from 1 to {SLOTS_MAX}, not {slots!r}")
        if id is not None and not re.fullmatch(r"[a-z0-9][a-z0-9._-]{0,62}", id):
            raise UsageError(f"{id!r} is not a component id: use up to 63 lower-case letters, digits and `._-`")
        if not all(isinstance(text, str) for label in labels.items() for text in label):
            raise UsageError(f"the names and values of `labels` must be text: {labels!r}")
        self.id = id or f"worker-{uuid4().hex}"
        hello = {
            "name": name or self.id,
            "kind": "worker",
            "version": __version__,
            "capabilities": list(actions),
            "labels": labels,
            "slots": slots if actions else 0,
            "ttl": None if id else GENERATED_ID_TTL_MS,
        }
        self._settings = Settings(
            id=self.id,
            nodes=Nodes(nodes, token, token_file, ca, follow_leader=follow_leader),
            tasks=actions,
            messages=types,
            slots=slots,
            hello=hello,
            cancel_grace=seconds(cancel_grace),
            drain_timeout=seconds(drain_timeout),
            encoder=encoder,
            captures_output=capture_output,
        )
        self._is_stopped = False
        self._started: tuple[asyncio.AbstractEventLoop, Runtime] | None = None

    def run(self) -> None:
        """Works in an event loop of its own until SIGTERM or SIGINT, and then drains.

        A second signal has its usual effect, and so ends the process at once.
        """
        with contextlib.suppress(RuntimeError):
            asyncio.get_running_loop()
            raise UsageError("`run()` would block the running event loop: use `await worker.serve()`")
        with _on_first_signal(self.stop):
            in_own_loop(self.serve)

    async def serve(self) -> None:
        """Works until `stop()`, and then drains. Cancelling this call abandons the attempts. It handles no signal."""
        await self._start().run()

    def stop(self) -> None:
        """Begins the drain: the worker takes no new task, and ends after its attempts. Any thread may call this."""
        self._is_stopped = True
        if self._started:
            loop, runtime = self._started
            with contextlib.suppress(RuntimeError):  # The loop is closed already.
                loop.call_soon_threadsafe(runtime.stop_requested.set)

    async def __aenter__(self) -> Worker:
        runtime = self._start()
        self._serving = asyncio.create_task(runtime.run())
        try:
            either = [self._serving, runtime.connected]
            await asyncio.wait(either, timeout=CONNECT_TIMEOUT, return_when=asyncio.FIRST_COMPLETED)
        finally:
            if not runtime.connected.done():
                await self.__aexit__()
        if not runtime.connected.done():
            raise runtime.last_failure
        self._serving.add_done_callback(_report_failure)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.stop()
        await self._serving

    def __enter__(self) -> Worker:
        entered: concurrent.futures.Future[None] = concurrent.futures.Future()
        self._ended: concurrent.futures.Future[None] = concurrent.futures.Future()

        async def serve() -> None:
            await self.__aenter__()
            entered.set_result(None)
            await self._serving

        def work() -> None:
            try:
                in_own_loop(serve)
            except BaseException as error:
                (self._ended if entered.done() else entered).set_exception(error)
            else:
                self._ended.set_result(None)

        threading.Thread(target=work, name="orc-worker", daemon=True).start()
        try:
            entered.result()
        except KeyboardInterrupt:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._ended.result()

    def _start(self) -> Runtime:
        if self._started:
            raise UsageError("a worker runs only once: create a new one")
        runtime = Runtime(self._settings)
        self._started = asyncio.get_running_loop(), runtime
        if self._is_stopped:
            runtime.stop_requested.set()
        return runtime


def _by_name(handlers: Iterable[H], kind: type[H], decorator: str) -> dict[str, H]:
    named: dict[str, H] = {}
    for handler in handlers:
        if not isinstance(handler, kind):
            raise TypeError(f'{handler!r} is not a handler of {decorator}s: mark it with @{decorator}("NAME")')
        if handler._needs_instance:
            raise TypeError(f"the handler of {handler.name} is a method: take it from an instance of its class")
        if named.setdefault(handler.name, handler) is not handler:
            raise UsageError(f"two handlers have the name {handler.name}")
    return named


def _report_failure(serving: asyncio.Task[None]) -> None:
    """The block of a background worker raises its error only at its end, which can be much later."""
    if not serving.cancelled() and serving.exception():
        logger.error("the worker has given up: %s", serving.exception())


@contextlib.contextmanager
def _on_first_signal(action: Callable[[], None]) -> Iterator[None]:
    def restore() -> None:
        for number, handler in previous.items():
            signal.signal(number, handler or signal.SIG_DFL)

    def handle(number: int, _: object) -> None:
        restore()
        if os.getpid() == process:
            action()
        else:
            # A process that a handler has forked inherits this function, but has no worker to drain.
            signal.raise_signal(number)

    process = os.getpid()
    # Python delivers signals only to the main thread.
    numbers = (signal.SIGTERM, signal.SIGINT) if threading.current_thread() is threading.main_thread() else ()
    previous = {number: signal.getsignal(number) for number in numbers}
    for number in numbers:
        signal.signal(number, handle)
    try:
        yield
    finally:
        restore()
