"""Converts Python values to the values of the API: priorities, durations and JSON."""

from __future__ import annotations

import dataclasses
import json
import os
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from typing import Any, Union, overload
from uuid import UUID

from ._errors import UsageError

Duration = Union[float, str, timedelta]
"""Seconds, a `timedelta`, or text such as `"250ms"`, `"30s"`, `"5m"`, `"1h30m"` and `"2d"`."""

Encoder = Callable[[Any], Union[str, bytes]]
"""A function that writes a value as JSON, such as `encode_json` or `orjson.dumps`."""

SECRET_MASK = "**********"
SECRET_REFUSAL = (
    "a secret would be sent as asterisks: store it with `orc secret set`, and refer to it as ${{ secrets.NAME }}"
)
SECONDS_MAX = 1e12
UNIT_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
DURATION_PART = r"([0-9]{1,10}(?:\.[0-9]+)?) *(ms|s|m|h|d) *"


class Priority(IntEnum):
    """The urgency of a run or task. Work with a higher priority starts first."""

    LOW = 1
    NORMAL = 2
    HIGH = 3
    CRITICAL = 4
    URGENT = 5


@overload
def milliseconds(duration: Duration) -> int: ...
@overload
def milliseconds(duration: None) -> None: ...
def milliseconds(duration: Duration | None) -> int | None:
    """Converts a duration to the unit of the API."""
    if duration is None:
        return None
    if isinstance(duration, str) and re.fullmatch(f"({DURATION_PART})+", duration):
        return round(sum(float(count) * UNIT_MS[unit] for count, unit in re.findall(DURATION_PART, duration)))
    number = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(number, (int, float)) and 0 <= number < SECONDS_MAX:
        return round(number * 1000)
    raise UsageError(f'{duration!r} is not a duration: use seconds, a timedelta, or text such as "30s" or "1h"')


def seconds(duration: Duration) -> float:
    """Converts a duration to the unit of Python's clocks."""
    return milliseconds(duration) / 1000


def present(**fields: Any) -> dict[str, Any]:
    """Returns the fields that are not `None`, so that the cluster applies its defaults to the others."""
    return {name: value for name, value in fields.items() if value is not None}


def encode_json(value: Any) -> str:
    """Writes a value as JSON. This is the default `encoder` of clients and workers.

    In addition to the types of `json.dumps`, it accepts dataclasses, pydantic models, enums, sets, mappings, dates,
    `UUID`, `Decimal`, paths, and numpy's numbers and arrays. It rejects `NaN`, infinity and pydantic's secrets.
    """
    return _ENCODER.encode(value)


def simplify(value: Any) -> Any:
    """Converts a value that `json.dumps` does not know to one that it may know."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "model_dump"):
        written = value.model_dump(mode="json", by_alias=True)
        # A model may exclude a secret, or reveal it with a serializer.
        if SECRET_MASK in str(written) and any(hasattr(each, "get_secret_value") for each in _leaves(value)):
            raise TypeError(SECRET_REFUSAL)
        return written
    if hasattr(value, "get_secret_value"):
        raise TypeError(SECRET_REFUSAL)
    # Other kinds of numpy lose their meaning: a time can become an integer.
    if type(value).__module__ == "numpy" and hasattr(value, "tolist") and value.dtype.kind in "biufU":
        return value.tolist()
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, (set, frozenset)):
        return list(value)
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, (UUID, Decimal, os.PathLike)):
        return str(value)
    raise TypeError(f"the type {type(value).__name__} has no JSON form: convert the value, or pass an `encoder`")


def _leaves(value: Any) -> Iterator[Any]:
    if hasattr(value, "model_dump"):
        value = [vars(value), getattr(value, "model_extra", None)]
    elif dataclasses.is_dataclass(value):
        value = simplify(value)
    if isinstance(value, (Mapping, list, tuple, set, frozenset)):
        for each in value.items() if isinstance(value, Mapping) else value:
            yield from _leaves(each)
    else:
        yield value


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=simplify)


def json_bytes(value: Any, encoder: Encoder = encode_json) -> bytes:
    """Encodes a value as one line of UTF-8. Raises `UsageError` if the encoder rejects the value."""
    try:
        encoded = encoder(value)
        text = encoded if isinstance(encoded, str) else encoded.decode()
        # An unpaired surrogate has no UTF-8 form. `backslashreplace` writes it as a valid escape of JSON.
        return text.replace("\n", " ").encode(errors="backslashreplace")
    except Exception as error:
        raise UsageError(f"a value cannot be written as JSON: {error}") from error
