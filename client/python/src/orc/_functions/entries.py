"""The keys, digests and JSON of journal entries, and the errors that entries stand for."""

from __future__ import annotations

import hashlib
import itertools
import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

from .._errors import UsageError
from .._values import Encoder, encode_json, json_bytes, simplify
from .._worker.failures import TaskError

Entry = Mapping[str, Any]
"""An entry as the cluster sends it."""

VALUE_BYTES_MAX = 256 << 10
KEY_BYTES_MAX = 512
WRITE_ENTRIES_MAX = 256
WRITE_BYTES_MAX = 1 << 20
DIGEST_LENGTH = 32
# The texts, keys, numbers and literals in JSON.
SCALARS = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"|[\w.+-]+')
ESCAPES = str.maketrans({"%": "%25", "/": "%2F", "#": "%23", "[": "%5B", "]": "%5D"})


class StepError(TaskError):
    """A recorded failure of a step, a call or a wait. Each execution of the function gets the same one.

    Attributes:
        key: The key of the entry, such as `charge#0`.
    """

    def __init__(self, code: str, message: str, key: str) -> None:
        # A child run may fail with a code that `TaskError` refuses.
        super().__init__("STEP_FAILED", message, retryable=False)
        self.code, self.key, self.args = code, key, (code, message, key)

    def __str__(self) -> str:
        return f"{self.code}: {self.key}: {self.message}"


class FlowCancelledError(StepError):
    """The run was cancelled. The function may record further steps for its cleanup, within its `cancel_grace`."""


def error_of(entry: Entry) -> StepError:
    """Returns the error of a `failed` or `cancelled` entry."""
    error = entry.get("error") or {}
    kind = FlowCancelledError if entry["state"] == "cancelled" else StepError
    return kind(error.get("code", "CANCELLED"), error.get("message", "the run was cancelled"), entry["key"])


def copied(value: Any) -> Any:
    """The function may change a value, and the execution after scouting needs it as it was recorded."""
    return json.loads(json.dumps(value)) if isinstance(value, (dict, list)) else value


def failure(code: str, message: str) -> dict[str, Any]:
    """Returns the fields of a `failed` entry."""
    return {"state": "failed", "error": {"code": code, "message": message, "retryable": False}}


def encode_entry(fields: Mapping[str, Any]) -> bytes:
    """Encodes a new entry. Its `value` or `question` is JSON already. One that is too large becomes a failure."""
    plain = dict(fields)
    name = "question" if "question" in plain else "value"
    if (content := plain.pop(name, None)) is None:
        return json_bytes(plain)
    if len(content) <= VALUE_BYTES_MAX:
        return b'%b,"%b":%b}' % (json_bytes(plain)[:-1], name.encode(), content)
    # The cluster would do the same, but such an entry may not even fit into a write.
    size = f"the {name} has {len(content)} bytes, the limit is {VALUE_BYTES_MAX}"
    plain.pop("name", None)
    return json_bytes(plain | failure("RESULT_TOO_LARGE", f"{size}: pass the reference of `flow.context.store`"))


def digest(value: Any, encoder: Encoder, secrets: Iterable[str] = (), recorded: str = "") -> str:
    """Hashes a value. The order of keys and of sets does not count. Raises `UsageError` unless the value is JSON.

    Each scalar with a secret is left out, so that the journal confirms no guess of it. The digest then ends with the
    places of these scalars. Returns `recorded` if the value fits it, because the secrets may have changed since.
    """
    try:
        text = json_bytes(value, _CANONICAL.encode)
    except UsageError:
        # Only the user's encoder may know a type, and keys of several types have no order until they are text.
        text = json_bytes(json.loads(json_bytes(value, encoder)), _CANONICAL.encode)
    if recorded and _digest_without(text, _places_in(recorded)) == recorded:
        return recorded
    escaped = (json_bytes(secret, _CANONICAL.encode)[1:-1] for secret in secrets if secret)
    found, places = [secret for secret in escaped if secret in text], 0
    for index, scalar in enumerate(SCALARS.findall(text) if found else ()):
        places |= any(secret in scalar for secret in found) << index % 64
    return _digest_without(text, places)


def _places_in(recorded: str) -> int:
    found = re.search(r"-([0-9a-f]+)$", recorded)
    return int(found[1], 16) if found else 0


def _digest_without(text: bytes, places: int) -> str:
    if not places:
        return hashlib.sha256(text).hexdigest()[:DIGEST_LENGTH]
    indexes = itertools.count()
    rest = SCALARS.sub(lambda scalar: b"***" if places >> next(indexes) % 64 & 1 else scalar[0], text)
    return f"{_digest_without(rest, 0)}-{places:x}"


def _simplify_in_order(value: Any) -> Any:
    """The order of a set of texts differs between processes."""
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=_CANONICAL.encode)
    if hasattr(value, "model_dump"):
        return _with_sorted_sets(simplify(value), value.model_dump(by_alias=True, warnings=False))
    return simplify(value)


def _with_sorted_sets(written: Any, original: Any) -> Any:
    """A pydantic model has turned its sets into lists. Its Python form shows which lists these are."""
    if isinstance(written, list) and isinstance(original, (set, frozenset)):
        return sorted(written, key=encode_json)
    if isinstance(written, list) and isinstance(original, (list, tuple)) and len(written) == len(original):
        return list(map(_with_sorted_sets, written, original))
    if isinstance(written, dict) and isinstance(original, dict) and len(written) == len(original):
        return dict(zip(written, map(_with_sorted_sets, written.values(), original.values())))
    return written


_CANONICAL = json.JSONEncoder(allow_nan=False, separators=(",", ":"), sort_keys=True, default=_simplify_in_order)
