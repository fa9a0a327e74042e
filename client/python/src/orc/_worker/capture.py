"""Copies what a handler writes to `sys.stdout` and `sys.stderr` into the log of its task.

A context variable names the task, so concurrent handlers do not mix. The streams still receive all text.
"""

from __future__ import annotations

import contextlib
import contextvars
import logging
import sys
import threading
from collections.abc import Iterable, Iterator
from typing import Any, Literal

from .context import Context

Stream = Literal["stdout", "stderr"]
STREAMS: tuple[Stream, ...] = ("stdout", "stderr")
# An unfinished line is logged when it has this many characters.
PENDING_MAX = 1 << 20


class _Lines:
    """Collects the lines of one attempt. Several threads may write."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._lock = threading.RLock()
        self._pending: dict[Stream, str] = dict.fromkeys(STREAMS, "")
        self._is_open = True

    def write(self, stream: Stream, text: str) -> None:
        with self._lock:
            if not self._is_open:
                return
            *lines, rest = (self._pending[stream] + text).split("\n")
            if len(rest) >= PENDING_MAX:
                lines, rest = [*lines, rest], ""
            self._pending[stream] = _last_state(rest) + ("\r" if rest.endswith("\r") else "")
        for line in lines:
            self._context.log(_last_state(line), stream=stream)

    def close(self) -> None:
        """Logs the unfinished lines. Background tasks that outlive the handler log nothing more."""
        for stream in STREAMS:
            if self._pending[stream]:
                self.write(stream, "\n")
        self._is_open = False


def _last_state(line: str) -> str:
    """A progress bar draws over itself after a carriage return."""
    return line.rstrip("\r").rpartition("\r")[2]


_current: contextvars.ContextVar[_Lines | None] = contextvars.ContextVar("orc_task_lines", default=None)


class _Tee:
    """Stands in for a standard stream."""

    def __init__(self, stream: Stream, original: Any) -> None:
        self._original = original
        self._stream = stream

    def write(self, text: str) -> Any:
        # The original may lead to another `_Tee`, which must not copy the text again.
        lines, token = _current.get(), _current.set(None)
        try:
            written = self._original.write(text)
            if lines:
                lines.write(self._stream, text)
            return written
        finally:
            _current.reset(token)

    def writelines(self, texts: Iterable[str]) -> None:
        for text in texts:
            self.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_original"), name)


class _Streams:
    """Replaces the streams of the process while at least one worker runs."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._worker_count = 0

    @contextlib.contextmanager
    def replaced(self) -> Iterator[None]:
        with self._lock:
            self._worker_count += 1
            for stream in STREAMS:
                if (present := getattr(sys, stream)) is not None and not isinstance(present, _Tee):
                    _replace(stream, _Tee(stream, present))
        try:
            yield
        finally:
            with self._lock:
                self._worker_count -= 1
                for stream in STREAMS:
                    if self._worker_count == 0 and isinstance(tee := getattr(sys, stream), _Tee):
                        _replace(stream, tee._original)


def _replace(stream: Stream, new: Any) -> None:
    """Handlers of `logging` hold their stream. Changing it there keeps the program's levels, filters and formats."""
    old = getattr(sys, stream)
    setattr(sys, stream, new)
    for logger in [logging.root, *logging.root.manager.loggerDict.copy().values()]:
        for handler in getattr(logger, "handlers", ()):
            if isinstance(handler, logging.StreamHandler) and vars(handler).get("stream") is old:
                handler.stream = new


standard_streams = _Streams()


@contextlib.contextmanager
def captured(context: Context | None) -> Iterator[None]:
    """Copies the output of the current thread or coroutine into the log of `context`."""
    lines = _Lines(context) if context else None
    token = _current.set(lines)
    try:
        yield
    finally:
        # The garbage collector closes an abandoned coroutine in another context.
        with contextlib.suppress(ValueError):
            _current.reset(token)
        if lines:
            lines.close()
