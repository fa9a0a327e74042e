"""The decorators that make handlers of plain functions."""

from __future__ import annotations

import functools
import inspect
import json
import re
import sys
import typing
from collections.abc import Callable
from types import MethodType
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .._errors import UsageError
from .._values import Duration, encode_json, milliseconds, present
from .context import Context
from .failures import PayloadError
from .payloads import converter
from .signatures import advice, evaluate, given_parameters, is_async, is_method, wants_flow

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    from .._functions.flow import Flow

    P = ParamSpec("P")
else:
    # Python 3.9 has no `ParamSpec`, and only type checkers need one.
    P = getattr(typing, "ParamSpec", TypeVar)("P")
R = TypeVar("R")

RETRIES_MAX = 999


def task(
    action: str, *, timeout: Duration | None = None, retries: int | None = None
) -> Callable[[Callable[P, R]], Task[P, R]]:
    """Makes a function the handler of an action.

    The function takes the payload, and optionally a `Context`. The payload is converted to the annotated type. An
    `async def` runs in the worker's event loop, and any other function runs in a thread. An `async def` whose second
    parameter is annotated as `Flow` can record its steps.

    The cluster takes the limits of a task from its creator. `tasks.schedule(function)` and `function.step()` pass
    these options on. For other tasks, the worker enforces them as upper bounds, and warns if the creator's limits
    are lower.

    Args:
        action: The name by which steps and tasks ask for this handler.
        timeout: The time limit of one attempt.
        retries: How many attempts may follow the first.
    """
    check_name(action, "task")
    timeout_ms = check_limits(action, timeout, retries)
    return lambda function: Task(action, function, timeout_ms, retries)


def message(type: str) -> Callable[[Callable[P, R]], MessageHandler[P, R]]:
    """Makes a function the handler of plain and durable messages of one type.

    The function takes the payload, and returns the reply. If it raises, a durable message is delivered again.
    """
    check_name(type, "message")
    return lambda function: MessageHandler(type, function)


def check_limits(action: str, timeout: Duration | None, retries: int | None) -> int | None:
    """Checks the options of a decorator, and returns its timeout in milliseconds."""
    if retries is not None and not (type(retries) is int and 0 <= retries <= RETRIES_MAX):
        raise UsageError(f"`retries` of {action} must be an integer from 0 to {RETRIES_MAX}, not {retries!r}")
    timeout_ms = milliseconds(timeout)
    if timeout_ms == 0:
        raise UsageError(f"`timeout` of {action} must be at least 1 ms")
    return timeout_ms


def check_name(name: object, decorator: str) -> None:
    """Catches a decorator without its parentheses."""
    if not (isinstance(name, str) and name):
        raise TypeError(f'@{decorator} needs a name, as in @{decorator}("train_model"), not {name!r}')


class Handler(Generic[P, R]):
    """A function with a checked signature. Calling it calls the function, which is handy in tests."""

    _parameters: tuple[str, ...]
    _is_durable = False

    def __init__(self, name: str, function: Callable[P, R]) -> None:
        functools.update_wrapper(self, function, updated=())
        self.name = name
        self._function = function
        self.is_async = is_async(function)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"the handler of {name} is a generator: return the output instead")

        self._needs_instance = is_method(function)
        called = MethodType(function, object()) if self._needs_instance else function
        parameters = given_parameters(called, len(self._parameters))
        if parameters is None:
            forms = " or ".join(f"({', '.join(self._parameters[: end + 1])})" for end in range(len(self._parameters)))
            raise TypeError(f"the handler of {name} must take {forms}")
        self._takes_context = len(parameters) > 1
        self._takes_flow = self._is_durable or (self._takes_context and wants_flow(parameters[1]))
        if self._takes_flow and not self.is_async:
            # A thread cannot be stopped at a wait without an exception that its code could catch.
            raise TypeError(f"the durable function {name} must be an `async def`: put code that blocks into its steps")
        try:
            self._convert = converter(evaluate(function, parameters[0].annotation))
        except (NameError, TypeError) as error:
            place = f"the type of `{parameters[0].name}` in the handler of {name}"
            raise TypeError(f"{place}: {error}{advice(error)}") from error

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function without any conversion."""
        return self._function(*args, **kwargs)

    def __reduce__(self) -> str | tuple[Any, ...]:
        # Pickle finds a function by its name, and that name now belongs to the handler.
        name = getattr(self, "__qualname__", "")
        found: object = sys.modules.get(self.__module__)
        for part in name.split("."):
            found = getattr(found, part, None)
        if found is self:
            return name
        if isinstance(self._function, MethodType):
            instance, name = self._function.__self__, self._function.__name__
            if isinstance(getattr(instance, name, None), Handler):
                return getattr, (instance, name)
        return type(self), (self.name, self._function, *self._options())

    def _options(self) -> tuple[Any, ...]:
        """Returns the arguments of the constructor after the function."""
        return ()

    def _bind(self, instance: object) -> Any:
        if instance is None or not self._needs_instance:
            return self
        bound = object.__new__(type(self))
        vars(bound).update(vars(self), _function=MethodType(self._function, instance), _needs_instance=False)
        return bound

    def apply(self, payload: Any, context: Context | Flow | None) -> Any:
        """Converts a JSON payload and calls the function, as a worker does."""
        try:
            converted = self._convert(payload)
        except (ValueError, TypeError, RecursionError) as error:
            raise PayloadError("INVALID_PAYLOAD", str(error), retryable=False) from error
        function: Callable[..., Any] = self._function
        return function(converted, context) if self._takes_context else function(converted)


class Task(Handler[P, R]):
    """A function that `@task` has marked.

    Attributes:
        name: The action.
        timeout_ms: The time limit of one attempt, if the decorator has one.
        retries: How many attempts may follow the first, if the decorator says so.
    """

    _parameters = ("payload", "ctx")

    def __init__(self, action: str, function: Callable[P, R], timeout_ms: int | None, retries: int | None) -> None:
        super().__init__(action, function)
        self.timeout_ms = timeout_ms
        self.retries = retries

    def __get__(self, instance: object, owner: object = None) -> Task[..., R]:
        bound: Task[..., R] = self._bind(instance)
        return bound

    def _options(self) -> tuple[Any, ...]:
        return self.timeout_ms, self.retries

    @property
    def limits(self) -> dict[str, Any]:
        """The options of the decorator, as fields of a task or a step."""
        return present(timeout=self.timeout_ms, retry=None if self.retries is None else {"limit": self.retries + 1})

    def step(self, id: str, config: Any = None, *, timeout: Duration | None = None, **fields: Any) -> dict[str, Any]:
        """Returns a step for a workflow definition, with this action and its limits.

        `config` is the payload. Other `fields` are as in a workflow file, where durations are in milliseconds.
        """
        if timeout is None and "timeout" not in self.limits:
            config = _with_timeout_as_data(config)
        given = present(config=config, timeout=timeout if isinstance(timeout, str) else milliseconds(timeout))
        return {"id": id, "action": self.name, **self.limits, **given, **fields}


class MessageHandler(Handler[P, R]):
    """A function that `@message` has marked.

    Attributes:
        name: The type of message.
    """

    _parameters = ("payload",)

    def __get__(self, instance: object, owner: object = None) -> MessageHandler[..., R]:
        bound: MessageHandler[..., R] = self._bind(instance)
        return bound


def _with_timeout_as_data(config: Any) -> Any:
    """A step without a time limit takes a literal `timeout` from its payload, but never an expression."""
    try:
        payload = config if isinstance(config, dict) else json.loads(encode_json(config))
        literal = encode_json(payload["timeout"])
    except (KeyError, TypeError, ValueError):
        return config
    may_be_duration = re.fullmatch(r'"? *[\d.][\w .]*"?', literal)
    return {**payload, "timeout": "${{ " + literal + " }}"} if may_be_duration else config
