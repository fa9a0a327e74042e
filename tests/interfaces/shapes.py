"""Compares structural types: the schemas of OpenAPI and the declarations of TypeScript.

A value that a program sends may gain alternatives and optional members. A value that it receives may gain members
and literal values, such as a status.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NotRequired, TypedDict


class Shape(TypedDict):
    """A field, argument or result."""

    alternatives: list[Alternative]
    required: bool
    # An argument travels in the opposite direction to its function, and a request to its response.
    is_argument: NotRequired[bool]


class Alternative(TypedDict):
    """One type of a union."""

    type: str
    values: NotRequired[list[Any]]  # absent if every value of the type is allowed
    members: NotRequired[dict[str, Shape]]  # each name begins with its separator, as in `.id`
    limits: NotRequired[dict[str, Any]]


def breaks(old: dict[str, Shape], new: dict[str, Shape], path: str = "", is_sent: bool = False) -> Iterator[str]:
    for name, before in old.items():
        if name in new:
            yield from shape_breaks(before, new[name], path + name, is_sent != before.get("is_argument", False))
        else:
            yield f"{path}{name} was removed"
    for name, added in new.items():
        if name not in old and added["required"] and is_sent != added.get("is_argument", False):
            yield f"{path}{name} is new and required"


def shape_breaks(old: Shape, new: Shape, path: str, is_sent: bool) -> Iterator[str]:
    if old["required"] != new["required"] and new["required"] == is_sent:
        yield f"{path} is now {'required' if is_sent else 'optional'}"
    old_types, new_types = ({each["type"] for each in shape["alternatives"]} for shape in (old, new))
    produced, accepted = (old_types, new_types) if is_sent else (new_types, old_types)
    if "any" not in accepted and not produced <= accepted:
        yield f"{path} changed from {' | '.join(sorted(old_types))} to {' | '.join(sorted(new_types))}"
    for before in old["alternatives"]:
        candidates = (after for after in new["alternatives"] if after["type"] == before["type"])
        yield from min((list(type_breaks(before, after, path, is_sent)) for after in candidates), key=len, default=[])


def type_breaks(old: Alternative, new: Alternative, path: str, is_sent: bool) -> Iterator[str]:
    if "values" in new and "values" in old:
        yield from (f"{path} lost the value {value!r}" for value in old["values"] if value not in new["values"])
    elif "values" in new and is_sent:
        yield f"{path} now accepts only {new['values']}"
    for name, limit in new.get("limits", {}).items():
        if is_sent and is_stricter(name, old.get("limits", {}).get(name), limit):
            yield f"{path} now has the {name} {limit}"
    yield from breaks(old.get("members", {}), new.get("members", {}), path, is_sent)


def is_stricter(name: str, old: Any, new: Any) -> bool:
    return old is None or bool(new > old if name.startswith("min") else new < old)
