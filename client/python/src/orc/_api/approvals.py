"""Lists and decides approvals."""

from __future__ import annotations

from typing import Any

from .._core.modes import Api, Items, Mode, operation, stream
from .._core.nodes import path
from .._values import present
from ..views import Approval
from .reading import pages


class Approvals(Api[Mode]):
    """Steps that wait for a person's decision. `by` names that person, and defaults to the name of the token."""

    @stream
    async def list(self, *, workflow: str | None = None) -> Items[Approval]:
        """Lists the approvals that are not decided yet."""
        return pages(self._connection, Approval, "/approvals", workflow=workflow)

    @operation
    async def approve(self, id: str, *, by: str | None = None, comment: str | None = None, data: Any = None) -> None:
        """Lets the run continue. `data` has the values for the form of the approval."""
        await self._connection.post(path("/approvals/{}/approve", id), present(by=by, comment=comment, data=data))

    @operation
    async def reject(self, id: str, *, by: str | None = None, comment: str | None = None) -> None:
        """Fails the step with `APPROVAL_REJECTED`."""
        await self._connection.post(path("/approvals/{}/reject", id), present(by=by, comment=comment))
