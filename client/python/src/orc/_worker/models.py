"""Lets a pydantic model read the JSON that it writes.

A model writes its serialization aliases and computed fields, but reads only its validation aliases. Workflows refer
to the written names, so the reader adapts.
"""

from __future__ import annotations

import dataclasses
import types
import typing
from collections.abc import Mapping
from typing import Annotated, Any, Union

UNIONS = (Union, getattr(types, "UnionType", Union))


def readable(annotation: Any, value: Any) -> Any:
    """Returns a JSON value with the names that the models in the annotation read."""
    if not isinstance(value, (dict, list)):
        return value
    kind, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if kind is Annotated:
        return readable(arguments[0], value)
    if kind in UNIONS:
        return readable(max(arguments, key=lambda member: _likeness(member, value)), value)
    if getattr(kind, "__pydantic_root_model__", False):
        return readable(kind.model_fields["root"].annotation, value)
    if isinstance(value, list):
        is_fixed = kind is tuple and len(arguments) == len(value) and ... not in arguments
        return list(map(readable, arguments if is_fixed else arguments[:1] * len(value), value)) or value
    if hasattr(kind, "model_fields"):
        return _readable_fields(kind, value)
    if dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__"):
        try:
            hints = typing.get_type_hints(kind)
        except (NameError, TypeError):
            # Only pydantic knows the local names around the model.
            return value
        return {name: readable(hints.get(name), each) for name, each in value.items()}
    return {name: readable(arguments[-1], each) for name, each in value.items()} if arguments else value


def by_key(model: Any) -> dict[Any, Any]:
    """Returns the values of a model under all keys that it reads or writes. Computed values are `None`."""
    kind = type(model)
    values = {**dict.fromkeys(_computed_keys(kind)), **(model.model_extra or {})}
    for name in kind.model_fields:
        values.update({path[0]: getattr(model, name) if len(path) == 1 else None for path in _read_paths(kind, name)})
        values[_written_key(kind, name)] = getattr(model, name)
    return values


def _readable_fields(kind: Any, given: dict[str, Any]) -> dict[str, Any]:
    paths = {name: _read_paths(kind, name) for name in kind.model_fields}
    read_keys = {path[0] for choices in paths.values() for path in choices}
    # A model that ignores unknown keys keeps them, because its validators may read them.
    minds_unknown = kind.model_config.get("extra") in ("allow", "forbid")
    result, spare = dict(given), _computed_keys(kind)
    for name, field in kind.model_fields.items():
        written, present = _written_key(kind, name), [path for path in paths[name] if path[0] in given]
        if present and len(present[0]) == 1:
            result[present[0][0]] = readable(field.annotation, given[present[0][0]])
        elif not present and written in given and written not in read_keys:
            _insert(result, paths[name][0], readable(field.annotation, given[written]))
            spare.add(written)
    return {key: each for key, each in result.items() if key in read_keys or not (minds_unknown and key in spare)}


def _insert(outer: Any, path: list[Any], value: Any) -> Any:
    if not path:
        return value
    step = path[0]
    if isinstance(step, int):
        outer = outer or []
        outer += [None] * (max(step + 1, -step) - len(outer))
    else:
        outer = outer or {}
        outer.setdefault(step, None)
    outer[step] = _insert(outer[step], path[1:], value)
    return outer


def _likeness(member: Any, value: Any) -> float:
    """Says how likely a member of a union has written a list or an object."""
    kind, arguments = typing.get_origin(member) or member, typing.get_args(member)
    if kind is Annotated or kind in UNIONS:
        return max(_likeness(each, value) for each in (arguments[:1] if kind is Annotated else arguments))
    if hasattr(kind, "model_fields") and isinstance(value, dict):
        hints = {_written_key(kind, name): field.annotation for name, field in kind.model_fields.items()}
        tags = (key for key in hints if key in value and typing.get_origin(hints[key]) is typing.Literal)
        if any(value[key] not in typing.get_args(hints[key]) for key in tags):
            return 0
        return 1 + 1 / (1 + len(value.keys() ^ {*hints, *_computed_keys(kind)}))
    if not isinstance(kind, type) or kind in (type(None), bool, int, float, str):
        return 0
    if issubclass(kind, Mapping):
        # Only a model with exactly these keys is more likely.
        return 1.75 if isinstance(value, dict) else 0
    return 1 if arguments and isinstance(value, list) else 0.5


def _read_paths(kind: Any, name: str) -> list[list[Any]]:
    config, alias = kind.model_config, kind.model_fields[name].validation_alias
    if alias is None or config.get("validate_by_alias") is False:
        return [[name]]
    paths = [getattr(choice, "path", [choice]) for choice in getattr(alias, "choices", [alias])]
    return [*paths, [name]] if config.get("populate_by_name") or config.get("validate_by_name") else paths


def _written_key(kind: Any, name: str) -> str:
    return kind.model_fields[name].serialization_alias or name


def _computed_keys(kind: Any) -> set[str]:
    return {field.info.alias or name for name, field in kind.__pydantic_decorators__.computed_fields.items()}
