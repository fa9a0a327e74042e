"""The error that a handler raises, and its form in a session."""

from __future__ import annotations

import re
import traceback
from typing import Any

from .._errors import UsageError
from .._values import Duration, milliseconds

MESSAGE_LENGTH_MAX = 16 * 1024


class TaskError(Exception):
    """Raised by a handler to fail with a code of its choice.

    Args:
        code: An identifier in capital letters. `retry.on` and `retry.nonRetryable` of a workflow refer to it.
        message: The explanation for people.
        retryable: With `False`, the task gets no further attempt.
        retry_after: The pause before the next attempt or delivery, in place of the usual one.
        output: The output of the step, if this was its last attempt.
    """

    def __init__(
        self,
        code: str,
        message: str,
        *,
        retryable: bool = True,
        retry_after: Duration | None = None,
        output: Any = None,
    ) -> None:
        if not (isinstance(code, str) and re.fullmatch(r"[!-~]{1,128}", code)):
            raise UsageError(f"{code!r} is not an error code: use one word, such as NO_ROWS, and then the message")
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.retryable = retryable
        self.retry_after_ms = milliseconds(retry_after)
        self.output = output

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


def crashed(error: BaseException) -> TaskError:
    """Converts an exception that a handler did not catch."""
    summary = "".join(traceback.format_exception_only(type(error), error)).strip()
    return TaskError("HANDLER_ERROR", summary)


def error_body(error: TaskError) -> dict[str, Any]:
    """Returns the `error` field of `fail`, `reply` and `nack`."""
    # Handlers may pass any object, but a node closes the session if a field has the wrong type.
    message = str(error.message)[:MESSAGE_LENGTH_MAX].encode(errors="replace").decode()
    return {"code": error.code, "message": message, "retryable": bool(error.retryable)}
