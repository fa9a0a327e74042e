"""Stores workflows under a name."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Any, Union

from .._core.connection import Call
from .._core.modes import Api, Items, Mode, operation, stream
from .._core.nodes import path
from .._errors import UsageError
from ..views import WorkflowApplied, WorkflowValidated, WorkflowVersion, WorkflowView
from .reading import pages
from .state import version_condition

Definition = Union[Mapping[str, Any], str, bytes]
FILE_NAME = re.compile(r"[^\n{]*\.(ya?ml|json)")


class Workflows(Api[Mode]):
    """Stored workflows. A definition is a mapping, or the text or bytes of a YAML or JSON file."""

    @operation
    async def apply(self, definition: Definition, *, if_version: int | None = None) -> WorkflowApplied:
        """Stores a new version, unless the content is unchanged. `if_version=0` stores only a new workflow."""
        call = _upload("/workflows", definition, version_condition(if_version))
        return WorkflowApplied.parse(await self._connection.call(call))

    @operation
    async def validate(self, definition: Definition) -> WorkflowValidated:
        """Checks a definition without storing it."""
        return WorkflowValidated.parse(await self._connection.call(_upload("/workflows/validate", definition, {})))

    @operation
    async def get(self, name: str) -> WorkflowView:
        """Returns a workflow with its latest definition."""
        return WorkflowView.parse(await self._connection.get(path("/workflows/{}", name)))

    @stream
    async def list(self) -> Items[WorkflowView]:
        """Lists all workflows."""
        return pages(self._connection, WorkflowView, "/workflows")

    @stream
    async def versions(self, name: str) -> Items[WorkflowVersion]:
        """Lists the versions of a workflow."""
        return pages(self._connection, WorkflowVersion, path("/workflows/{}/versions", name))

    @operation
    async def pause(self, name: str) -> None:
        """Keeps a workflow from being started."""
        await self._connection.post(path("/workflows/{}/pause", name))

    @operation
    async def resume(self, name: str) -> None:
        """Lets a paused workflow be started again."""
        await self._connection.post(path("/workflows/{}/resume", name))

    @operation
    async def delete(self, name: str) -> None:
        """Deletes a workflow with all its versions."""
        await self._connection.send(Call("DELETE", path("/workflows/{}", name)))


def _upload(target: str, definition: Definition, headers: Mapping[str, str]) -> Call:
    if isinstance(definition, os.PathLike) or (isinstance(definition, str) and FILE_NAME.fullmatch(definition)):
        raise UsageError(f"{definition!r} is the name of a file: pass its content, as in Path(name).read_bytes()")
    body = definition.encode() if isinstance(definition, str) else definition
    if isinstance(body, bytes):
        headers = {**headers, "content-type": "application/yaml"}
    return Call("POST", target, body, headers=headers)
