"""Reads the parameters and annotations of handlers and steps."""

from __future__ import annotations

import functools
import inspect
import re
import sys
import typing
import weakref
from collections import abc
from collections.abc import Callable
from types import MethodType, SimpleNamespace
from typing import Any

from .payloads import strict_converter

_result_converters: weakref.WeakKeyDictionary[Any, Callable[[Any], Any]] = weakref.WeakKeyDictionary()


def is_method(function: Callable[..., Any]) -> bool:
    """A decorator runs before the class exists, so only the names of the function and its first parameter tell."""
    inner = inspect.unwrap(function, stop=inspect.ismethod)
    scope = getattr(inner, "__qualname__", "").rpartition(".")[0]
    is_in_class = bool(scope) and not scope.endswith(">")
    return is_in_class and inspect.isfunction(inner) and inner.__code__.co_varnames[:1] in (("self",), ("cls",))


def given_parameters(function: Callable[..., Any], count_max: int) -> list[inspect.Parameter] | None:
    """Returns the parameters that the worker fills, or `None` if the function cannot be called that way."""
    signature = _signature(function)
    positional = [each for each in signature.parameters.values() if each.kind <= each.POSITIONAL_OR_KEYWORD]
    given = positional[:1] + [each for each in positional[1:count_max] if _wants_context(each)]
    try:
        signature.bind(*given)
    except TypeError:
        return None
    return given or None


def _signature(function: Callable[..., Any]) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        # The annotation of `ctx` may be a name that only type checkers import.
        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)


def _wants_context(parameter: inspect.Parameter) -> bool:
    """Any other parameter keeps its default, as `factor` does in `def scale(payload, factor=2)`."""
    is_named = parameter.name in ("ctx", "context") or re.search(r"\bContext\b", str(parameter.annotation))
    return parameter.default is parameter.empty or bool(is_named) or wants_flow(parameter)


def wants_flow(parameter: inspect.Parameter) -> bool:
    """Whether a parameter is annotated as a `Flow`."""
    written = getattr(parameter.annotation, "__forward_arg__", parameter.annotation)
    if isinstance(written, str):
        return written.strip("'\"") in ("Flow", "orc.Flow")
    return getattr(written, "__module__", None) == "orc._functions.flow" and written.__name__ == "Flow"


def advice(error: Exception) -> str:
    """Explains the two ways in which an annotation fails only when it is evaluated."""
    if isinstance(error, NameError):
        return ": define or import it at the top level of the module, before the handler"
    if sys.version_info < (3, 10) and "for |" in str(error):
        return ": Python 3.9 cannot evaluate `A | B`, so use `Optional` or `Union`"
    return ""


def evaluate(function: Callable[..., Any], annotation: Any) -> Any:
    """Evaluates one annotation of a function, which may be text."""
    if annotation is inspect.Parameter.empty:
        return Any
    inner = inspect.unwrap(function.func if isinstance(function, functools.partial) else function)
    names = getattr(inner, "__globals__", None) or vars(sys.modules[inner.__module__])
    return typing.get_type_hints(SimpleNamespace(__annotations__={"payload": annotation}), names)["payload"]


def is_async(function: Callable[..., Any]) -> bool:
    """Whether a function, or the `__call__` of an object, is an `async def`."""
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


def result_converter(function: Callable[..., Any]) -> Callable[[Any], Any]:
    """Returns the function that converts JSON to a return type. Raises `TypeError` if the type is not supported."""
    while isinstance(function, (functools.partial, MethodType)):
        function = function.func if isinstance(function, functools.partial) else function.__func__
    if not inspect.isfunction(function):
        # A class and a built-in function declare no return type.
        call = None if isinstance(function, type) else type(function).__call__
        return result_converter(getattr(function, "__wrapped__", call)) if inspect.isfunction(call) else unchanged
    if function.__name__ == "<lambda>":
        return unchanged
    if function not in _result_converters:
        _result_converters[function] = _build_result_converter(function)
    return _result_converters[function]


def _build_result_converter(function: Callable[..., Any]) -> Callable[[Any], Any]:
    try:
        annotation = evaluate(function, _signature(function).return_annotation)
        if typing.get_origin(annotation) in (abc.Awaitable, abc.Coroutine):
            annotation = typing.get_args(annotation)[-1]
        return unchanged if isinstance(annotation, typing.TypeVar) else strict_converter(annotation, "result")
    except (NameError, TypeError) as error:
        raise TypeError(f"{error}{advice(error)}") from error


def unchanged(value: Any) -> Any:
    """The converter of a step without a return type."""
    return value
