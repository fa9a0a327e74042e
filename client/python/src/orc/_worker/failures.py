"""The error that a handler raises, and its form in a session."""

from __future__ import annotations

import re
import traceback
from typing import Any, Literal

from .._errors import UsageError
from .._values import Duration, milliseconds

MESSAGE_LENGTH_MAX = 16 * 1024
PARKED = "TASK_PARKED"


class TaskError(Exception):
    """Raised by a handler to fail with a code of its choice.

    Args:
        code: An identifier in capital letters. `retry.on` and `retry.nonRetryable` of a workflow refer to it.
        message: The explanation for people.
        retryable: With `False`, the task gets no further attempt.
        retry_after: The pause before the next attempt or delivery, in place of the usual one.
        output: The output of the step, if this was its last attempt.
        wait: With `time`, the task continues after a pause, and the attempt does not count.
        unfit: This worker could not do the work, and the attempt does not count. It says how far the work got,
            or with `code` that the task is for a worker with other code.
    """

    # A subclass may have its own attributes `wait` and `unfit`.
    _no_verdict: tuple[str | None, str | None] = (None, None)

    def __init__(
        self,
        code: str,
        message: str,
        *,
        retryable: bool = True,
        retry_after: Duration | None = None,
        output: Any = None,
        wait: Literal["time"] | None = None,
        unfit: Literal["beforeStart", "halfway", "code"] | None = None,
    ) -> None:
        if not (isinstance(code, str) and re.fullmatch(r"[!-~]{1,128}", code)):
            raise UsageError(f"{code!r} is not an error code: use one word, such as NO_ROWS, and then the message")
        if wait not in (None, "time"):
            raise UsageError(f"`wait` must be time, not {wait!r}")
        if unfit not in (None, "beforeStart", "halfway", "code"):
            raise UsageError(f"`unfit` must be beforeStart, halfway or code, not {unfit!r}")
        super().__init__(code, message)
        self._no_verdict = (wait, unfit)
        self.code = code
        self.message = message
        self.retryable = retryable
        self.retry_after_ms = milliseconds(retry_after)
        self.output = output

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class PayloadError(TaskError):
    """The payload does not fit the handler's type, so the handler has not begun."""


class _WithoutException(type):
    """An `except` clause looks only at the method resolution order, so `except Exception` misses such a class."""

    def mro(cls) -> list[type]:
        return [base for base in super().mro() if base is not Exception]


class ParkedError(TaskError, metaclass=_WithoutException):
    """Ends a handler whose question is open. `except TaskError` catches it, but `except Exception` does not."""


def parked() -> ParkedError:
    """Returns the error of an attempt that waits for an answer."""
    return ParkedError(PARKED, "the task gave up its slot to wait for an answer", retryable=False)


class SuspendedError(TaskError):
    """Ends an attempt of a durable function until its journal has an entry after `seen`, or its run is resumed."""

    def __init__(self, code: str, message: str, *, wait: Literal["journal", "resume"], seen: int | None = None) -> None:
        super().__init__(code, message, retryable=False)
        self.fields = {"wait": wait, "seen": seen}


def find_task_error(raised: BaseException) -> TaskError | None:
    """Returns the `TaskError` that an exception is, or has among its causes and members. A final one comes first."""
    errors, seen = [raised], {id(raised)}
    for error in errors:
        if isinstance(error, TaskError):
            continue
        # Before Python 3.11, groups of exceptions come from a package.
        members = getattr(error, "exceptions", None)
        for inner in (error.__cause__, *(members if isinstance(members, (tuple, list)) else ())):
            if isinstance(inner, BaseException) and id(inner) not in seen:
                seen.add(id(inner))
                errors.append(inner)
    found = [error for error in errors if isinstance(error, TaskError)]
    return min(found, key=lambda error: bool(error.retryable), default=None)


def crashed(error: BaseException) -> TaskError:
    """Converts an exception that a handler did not catch."""
    summary = "".join(traceback.format_exception_only(type(error), error)).strip()
    return TaskError("HANDLER_ERROR", summary)


def no_verdict(error: TaskError) -> dict[str, Any]:
    """Returns the fields `wait`, `seen` and `unfit` of `fail`."""
    if isinstance(error, SuspendedError):
        return error.fields
    wait, unfit = ("answer", None) if error.code == PARKED else error._no_verdict
    return {"wait": wait, "unfit": unfit}


def error_body(error: TaskError) -> dict[str, Any]:
    """Returns the `error` field of `fail`, `reply` and `nack`."""
    # Handlers may pass any object, but a node closes the session if a field has the wrong type.
    message = str(error.message)[:MESSAGE_LENGTH_MAX].encode(errors="replace").decode()
    return {"code": error.code, "message": message, "retryable": bool(error.retryable)}
