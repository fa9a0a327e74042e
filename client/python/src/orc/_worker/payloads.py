"""Converts a JSON payload to the type that a handler declares.

A converter is built when the handler is registered, so an unsupported type fails before the worker starts.
"""

from __future__ import annotations

import dataclasses
import json
import re
import reprlib
import typing
from collections import abc
from collections.abc import Callable
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, Literal, TypeVar
from uuid import UUID

from .models import UNIONS, by_key, readable

Converter = Callable[[Any, str], Any]
"""Takes a value and its place, such as `payload.rows[2]`. Raises `ValueError` if the value does not fit."""

LISTS = {list: list, abc.Sequence: list, abc.Iterable: list, set: set, frozenset: frozenset}
SCALARS = {type(None): "null", bool: "true or false", int: "an integer", str: "text"}
FROM_TEXT: dict[type, Callable[[str], Any]] = {
    datetime: lambda text: datetime.fromisoformat(_with_microseconds(text).replace("Z", "+00:00")),
    date: date.fromisoformat,
    Decimal: Decimal,
    UUID: UUID,
    Path: Path,
}


def converter(annotation: Any) -> Callable[[Any], Any]:
    """Returns the function that converts a whole payload. Raises `TypeError` if the type is not supported."""
    convert = _Builder().build(annotation)

    def convert_payload(payload: Any) -> Any:
        try:
            return convert(payload, "payload")
        except ValueError:
            if payload is not None:
                raise
        # A task without a payload fits a `dict`, and a class whose fields all have defaults.
        try:
            return convert({}, "payload")
        except ValueError as error:
            raise ValueError(f"the task or message has no payload: {error}") from None

    return convert_payload


def strict_converter(annotation: Any, place: str) -> Callable[[Any], Any]:
    """Like `converter`, for a value whose `null` never stands for an empty object."""
    convert = _Builder().build(annotation)
    return lambda value: convert(value, place)


class _Builder:
    def __init__(self) -> None:
        # A class is entered here before its fields are built, so that it can contain itself.
        self._records: dict[Any, Converter] = {}

    def build(self, annotation: Any) -> Converter:
        annotation = type(None) if annotation is None else getattr(annotation, "__supertype__", annotation)
        kind, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
        if kind in (Any, object):
            return lambda value, _: value
        if kind in UNIONS:
            return _best_fitting([self.build(argument) for argument in arguments])
        if kind is Literal:
            return _choice([(argument, argument) for argument in arguments])
        if _is_marker(annotation, "Required", "NotRequired", "ReadOnly"):
            return self.build(arguments[0])
        if kind in SCALARS:
            return lambda value, place: _expect(value, place, SCALARS[kind], kind)
        if kind is float:
            return _parsed(float, "a number", int, float)
        if kind in FROM_TEXT:
            return _parsed(FROM_TEXT[kind], f"a {kind.__name__} as text", str)
        if kind is tuple and arguments and arguments[-1] is not ...:
            return _fixed_tuple([self.build(argument) for argument in arguments])
        if kind is tuple or kind in LISTS:
            return _collection(LISTS.get(kind, tuple), self.build(arguments[0] if arguments else Any))
        if kind in (dict, abc.Mapping):
            return _mapping(*map(self.build, arguments or (Any, Any)))
        if isinstance(kind, type):
            if issubclass(kind, Enum):
                return _choice([(member.value, member) for member in kind])
            if hasattr(kind, "model_validate_json"):
                return _model(kind)
            if dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__"):
                return self._records.get((kind, arguments)) or self._record(kind, arguments)
        raise TypeError(
            f"JSON cannot be converted to {annotation!r}: use a dataclass, a TypedDict, a pydantic model or a JSON type"
        )

    def _record(self, kind: type, arguments: tuple[Any, ...]) -> Converter:
        """Converts to a dataclass or a `TypedDict`. Fields that the class does not have are ignored."""
        hints = typing.get_type_hints(kind)
        variables = getattr(kind, "__parameters__", ())
        bound = dict(zip(variables, arguments or [Any] * len(variables)))
        is_required = _fields(kind)
        required = {name for name in is_required if is_required[name]}
        fields: dict[str, Converter] = {}

        def convert(value: Any, place: str) -> Any:
            given = _expect(value, place, "an object", dict)
            if missing := required - given.keys():
                raise ValueError(f"{place}.{min(missing)} is missing")
            return kind(**{name: fields[name](given[name], f"{place}.{name}") for name in given if name in fields})

        self._records[kind, arguments] = convert
        fields.update((name, self.build(_substitute(hints[name], bound))) for name in is_required)
        return convert


def _fields(kind: Any) -> dict[str, bool]:
    """Returns the names that the constructor takes, and whether each is required."""
    if dataclasses.is_dataclass(kind):
        fields = (field for field in dataclasses.fields(kind) if field.init)
        return {field.name: field.default is field.default_factory is dataclasses.MISSING for field in fields}
    # `__required_keys__` misses the markers in annotations that are text.
    return {
        name: _is_marker(hint, "Required") or (name in kind.__required_keys__ and not _is_marker(hint, "NotRequired"))
        for name, hint in typing.get_type_hints(kind, include_extras=True).items()
    }


def _substitute(hint: Any, bound: dict[Any, Any]) -> Any:
    """Replaces type variables, so that `list[T]` in the class `Page[int]` becomes `list[int]`."""
    if isinstance(hint, TypeVar):
        return bound.get(hint, hint)
    variables = getattr(hint, "__parameters__", ()) if typing.get_origin(hint) else ()
    return hint[tuple(bound.get(each, each) for each in variables)] if variables else hint


def _with_microseconds(time: str) -> str:
    """Before Python 3.11, `fromisoformat` reads only fractions of three or six digits."""
    return re.sub(r"(?<=\.)[0-9]+", lambda digits: digits[0].ljust(6, "0")[:6], time)


def _is_marker(annotation: Any, *names: str) -> bool:
    """Compares by name, because these markers come from `typing_extensions` in older versions of Python."""
    return getattr(typing.get_origin(annotation), "_name", None) in names


def _expect(value: Any, place: str, expected: str, *kinds: type) -> Any:
    # `isinstance` would take `true` for an integer.
    if type(value) not in kinds:
        raise _mismatch(value, place, expected)
    return value


class _Brief(reprlib.Repr):
    """Quotes a text whole or not at all, because a node cannot hide the pieces of a secret."""

    def repr_str(self, text: str, _level: int) -> str:
        return repr(text) if len(text) <= self.maxstring else f"a text of {len(text)} characters"


def _mismatch(value: Any, place: str, expected: str) -> ValueError:
    return ValueError(f"{place} must be {expected}, not {_Brief().repr(value)}")


def _parsed(parse: Callable[[Any], Any], expected: str, *kinds: type) -> Converter:
    def convert(value: Any, place: str) -> Any:
        try:
            return parse(_expect(value, place, expected, *kinds))
        except (ValueError, ArithmeticError):
            raise _mismatch(value, place, expected) from None

    return convert


def _best_fitting(options: list[Converter]) -> Converter:
    def convert(value: Any, place: str) -> Any:
        reasons = []
        results: list[tuple[tuple[int, bool, int], Any]] = []
        for option in options:
            try:
                result = option(value, place)
            except (ValueError, TypeError) as error:
                reasons.append(str(error))
                continue
            # A fallback such as `dict` needs no defaults, but must not displace an earlier class for that reason.
            is_fallback = any(not loss for (loss, _, _), _ in results) and result == value
            distance = _loss_count(value, result), is_fallback, _default_count(value, result)
            if not any(distance):
                return result
            results.append((distance, result))
        if not results:
            raise ValueError("; or ".join(reasons))
        return min(results, key=lambda each: each[0])[1]

    return convert


def _loss_count(value: Any, result: Any) -> int:
    """Counts the fields, items and exact numbers of a JSON value that its conversion has dropped."""
    if value is result:
        return 0
    if getattr(result, "__pydantic_root_model__", False):
        return _loss_count(value, result.root)
    if isinstance(value, list) and isinstance(result, (list, tuple)):
        return sum(map(_loss_count, value, result))
    if isinstance(value, list) and isinstance(result, abc.Set):
        return len(value) - len(result)
    if not isinstance(value, dict):
        return type(value) is int and isinstance(result, float) and value != result
    if dataclasses.is_dataclass(result):
        result = {field.name: getattr(result, field.name, None) for field in dataclasses.fields(result)}
    elif hasattr(result, "model_dump"):
        result = by_key(result)
    elif not isinstance(result, dict):
        return 0
    elif any(type(key) is not str for key in result):
        result = dict(zip(value, result.values()))
    return sum(_loss_count(each, result[name]) if name in result else 1 for name, each in value.items())


def _default_count(value: Any, result: Any) -> int:
    """Counts the fields that a conversion has added to a JSON value."""
    if value is result:
        return 0
    if isinstance(value, list) and isinstance(result, (list, tuple)):
        return sum(map(_default_count, value, result))
    if not isinstance(value, dict):
        return 0
    if isinstance(result, dict):
        return sum(_default_count(value.get(name), each) for name, each in result.items())
    if dataclasses.is_dataclass(result):
        names = [field.name for field in dataclasses.fields(result)]
        return sum(_default_count(value[name], getattr(result, name, None)) if name in value else 1 for name in names)
    return len(type(result).model_fields.keys() - result.model_fields_set) if hasattr(result, "model_dump") else 0


def _choice(choices: list[tuple[Any, Any]]) -> Converter:
    def convert(value: Any, place: str) -> Any:
        for written, result in choices:
            if type(value) is type(written) and value == written:
                return result
        raise _mismatch(value, place, f"one of {[written for written, _ in choices]}")

    return convert


def _fixed_tuple(items: list[Converter]) -> Converter:
    def convert(value: Any, place: str) -> Any:
        if not isinstance(value, list) or len(value) != len(items):
            raise _mismatch(value, place, f"a list of {len(items)} items")
        return tuple(item(value[index], f"{place}[{index}]") for index, item in enumerate(items))

    return convert


def _collection(kind: type, item: Converter) -> Converter:
    return lambda value, place: kind(
        item(each, f"{place}[{index}]") for index, each in enumerate(_expect(value, place, "a list", list))
    )


def _mapping(key: Converter, item: Converter) -> Converter:
    def convert_key(name: str, place: str) -> Any:
        try:
            return key(name, place)
        except ValueError:
            # JSON writes these keys as text.
            if not re.fullmatch(r"true|false|null|-?(0|[1-9][0-9]*)(\.[0-9]+)?(e[-+]?[0-9]+)?", name):
                raise
        return key(json.loads(name), place)

    return lambda value, place: {
        convert_key(name, f"a key of {place}"): item(each, f"{place}.{name}")
        for name, each in _expect(value, place, "an object", dict).items()
    }


def _model(kind: Any) -> Converter:
    kind.model_rebuild()

    def convert(value: Any, _: str) -> Any:
        try:
            # Strict models accept dates and enums only from JSON text.
            return kind.model_validate_json(json.dumps(readable(kind, value)))
        except ValueError as error:
            # Pydantic quotes both ends of a long value, which may be pieces of a secret.
            raise ValueError(re.sub(r", input_value=.*\.\.\..*(?=, input_type=)", "", str(error))) from None

    return convert
