"""The form of a value that a handler stores as an artifact: a tar archive with one file of JSON."""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping
from typing import Any

from .._core.nodes import path
from .._errors import OrcError, UsageError

FILE_NAME = "value.json"


def upload(task_id: str, token: int, encoded: bytes) -> dict[str, Any]:
    """Returns the arguments of `request` that store a value.

    An artifact replaces the one that an earlier attempt has stored under its name, although a journal may refer to it.
    """
    archive, member = io.BytesIO(), tarfile.TarInfo(FILE_NAME)
    member.size = len(encoded)
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(member, io.BytesIO(encoded))
    sha256 = hashlib.sha256(content := archive.getvalue()).hexdigest()
    return {
        "method": "POST",
        "path": path("/tasks/{}/artifacts", task_id),
        "body": content,
        "query": {"token": token, "name": f"value-{token}-{sha256[:16]}", "sha256": sha256},
        "headers": {"content-type": "application/octet-stream"},
    }


def reference_of(artifact: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the fields by which outputs and `files` refer to an artifact."""
    return {name: artifact[name] for name in ("id", "sha256", "bytes")}


def content_path(reference: Mapping[str, Any]) -> str:
    """Returns the route of an artifact's content."""
    if not (isinstance(reference, Mapping) and isinstance(reference.get("id"), str)):
        raise UsageError("`fetch` needs the reference that `store` has returned")
    return path("/artifacts/{}/content", reference["id"])


def unpack(content: bytes) -> Any:
    """Reads a value that was stored."""
    try:
        with tarfile.open(fileobj=io.BytesIO(content), mode="r:") as tar:
            return json.load(tar.extractfile(FILE_NAME) or io.BytesIO())
    except (tarfile.TarError, KeyError, ValueError) as error:
        raise OrcError("DECODE", f"the artifact is not a stored value: {error}") from error
