"""Executes the code of a step, with its retries, and converts its recorded result to the declared type."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import json
import traceback
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, fields, is_dataclass
from enum import Enum
from typing import Any

from .._errors import UsageError
from .._values import json_bytes
from .._worker.failures import TaskError, crashed, error_body, find_task_error, no_verdict
from .._worker.signatures import is_async, result_converter, unchanged
from .branch import Branch, Fields, MismatchError
from .entries import failure

RETRY_DELAY_MAX = 60.0

running_step: contextvars.ContextVar[tuple[object, str] | None] = contextvars.ContextVar("orc_step", default=None)
"""The execution and the key of the step whose code is running."""


@dataclass
class Step:
    """The arguments of `Flow.step`. `retry_delay` is in seconds."""

    function: Callable[..., Any]
    arguments: tuple[Any, ...]
    has_effects: bool
    retries: int
    retry_delay: float


async def run_step(branch: Branch, key: str, step: Step) -> Any:
    """Returns the recorded result of a step, and executes the step if there is none."""

    async def begin(head: Fields) -> None:
        if handover := branch.execution.handover(step.has_effects):
            await branch.suspend(handover)
        if step.has_effects:
            await branch.write({**head, "state": "started"})
        else:
            branch.execution.running_steps.add(key)
        if not step.has_effects or branch.execution.journal.latest[key]["state"] == "started":
            await branch.write({**head, **await _outcome(branch, key, step, convert)})

    if not callable(step.function):
        await branch.refuse(f"{key} needs a function and then its arguments, not {type(step.function).__name__}")
    try:
        convert = result_converter(step.function)
    except TypeError as error:
        await branch.refuse(f"the return type of {key}: {error}")
    entry = await branch.replay(
        key, "step", await branch.digest(key, step.arguments), begin, has_effects=step.has_effects
    )
    try:
        return convert(entry.get("value"))
    except (ValueError, TypeError, RecursionError) as error:
        await branch.suspend(MismatchError(key, f"has a result that does not fit its return type ({error})"))


async def _outcome(branch: Branch, key: str, step: Step, convert: Callable[[Any], Any]) -> Fields:
    host, attempt = branch.execution.host, 0
    while True:
        try:
            value = await _call(branch, key, step)
            break
        except (Exception, SystemExit) as raised:
            error = _failure(branch, key, raised)
        if any(no_verdict(error).values()) and not step.has_effects:
            await branch.suspend(error)
        await branch.raise_if_stopped()
        if attempt >= step.retries or not error.retryable:
            return failure(error.code, error_body(error)["message"])
        backoff = min(step.retry_delay * 2.0 ** min(attempt, 30), max(RETRY_DELAY_MAX, step.retry_delay))
        await host.back_off(backoff if error.retry_after_ms is None else error.retry_after_ms / 1000)
        await branch.raise_if_stopped()
        attempt += 1
    try:
        encoded = json_bytes(value, host.encoder)
    except UsageError as error:
        return failure("INVALID_OUTPUT", f"the result of the step: {error.detail}")
    # A result that does not fit its type at all is recorded, and pauses the run.
    with contextlib.suppress(ValueError, TypeError, RecursionError):
        if convert is not unchanged and (mix := next(_mixups(value, convert(json.loads(encoded))), None)):
            remedy = "give each class of a union a field with its own `Literal`, and enums distinct values"
            return failure("INVALID_OUTPUT", f"the result of the step: {mix}: {remedy}")
    return {"state": "completed", "value": encoded}


def _mixups(returned: Any, read: Any) -> Iterator[str]:
    """JSON has no class names, so the members of a union that have the same form cannot be told apart."""
    if _is_instance_of_own_class(returned) and _is_instance_of_own_class(read):
        kind = getattr(read, "__pydantic_generic_metadata__", {}).get("origin") or type(read)
        if not isinstance(returned, kind):
            yield f"{type(returned).__name__} would be read as {type(read).__name__}"
        names = [field.name for field in fields(read)] if is_dataclass(read) else getattr(kind, "model_fields", ())
        for name in names:
            yield from _mixups(getattr(returned, name, None), getattr(read, name, None))
    elif isinstance(returned, Mapping) and isinstance(read, Mapping):
        for key in returned.keys() & read.keys():
            yield from _mixups(returned[key], read[key])
    elif isinstance(returned, (list, tuple)) and isinstance(read, (list, tuple)):
        for pair in zip(returned, read):
            yield from _mixups(*pair)


def _is_instance_of_own_class(value: Any) -> bool:
    return isinstance(value, Enum) or is_dataclass(value) or hasattr(value, "model_dump")


async def _call(branch: Branch, key: str, step: Step) -> Any:
    token, cancel_count = running_step.set((branch.execution, key)), _cancel_count()
    try:
        value = step.function(*step.arguments) if is_async(step.function) else await _in_thread(branch, step)
        return await value if inspect.isawaitable(value) else value
    except asyncio.CancelledError as error:
        if cancel_count is None or cancel_count != _cancel_count() or branch.is_stopped:
            raise
        raise RuntimeError("the step has awaited a task or future that was cancelled") from error
    finally:
        running_step.reset(token)


def _cancel_count() -> int | None:
    """How often the running task itself was asked to cancel. Python tells that from version 3.11."""
    task = asyncio.current_task()
    return task.cancelling() if task and hasattr(task, "cancelling") else None


async def _in_thread(branch: Branch, step: Step) -> Any:
    def call() -> tuple[Any, BaseException | None]:
        try:
            return step.function(*step.arguments), None
        except BaseException as error:
            return None, error

    def ended(_: object) -> None:
        execution.blocking_steps.discard(running)
        execution.thread_permits.release()

    execution = branch.execution
    await execution.thread_permits.acquire()
    running = execution.host.threads.run(call)
    execution.blocking_steps.add(running)
    running.add_done_callback(ended)
    try:
        value, error = await asyncio.shield(running)
    except asyncio.CancelledError:
        running.add_done_callback(lambda _: _close(running.result()[0]))
        raise
    if error is not None:
        raise error
    return value


def _close(value: Any) -> None:
    """A `lambda` of a stopped step may have returned a coroutine, which would warn that it was never awaited."""
    if inspect.iscoroutine(value):
        value.close()


def _failure(branch: Branch, key: str, raised: BaseException) -> TaskError:
    """The journal keeps only a code and a message, so the traceback goes to the task's log."""
    is_plain = isinstance(raised, TaskError) and raised.__cause__ is None
    trace = str(raised) if is_plain else "".join(traceback.format_exception(type(raised), raised, raised.__traceback__))
    branch.execution.host.context.log(f"an attempt of {key} failed: {trace}", stream="stderr")
    return find_task_error(raised) or crashed(raised)
