"""Connects repositories, runs their files and reads their verdicts."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from .._core.connection import Call
from .._core.modes import Api, Items, Mode, operation, stream
from .._core.nodes import path
from .._values import Duration, encode_json, milliseconds, present
from ..views import AgentFigures, AgentWork, Delivery, RepoChecks, RepoFile, RepoReport, RepoView, Verdict
from .reading import pages

# How long a node may wait for the repository's host, in seconds.
HOST_WAIT = 120


class Repos(Api[Mode]):
    """Connected repositories. `settings` has the fields of the HTTP API, as in `{"poll": "1m"}`."""

    @operation
    async def add(
        self,
        url: str,
        *,
        token: str | None = None,
        app_id: int | None = None,
        name: str | None = None,
        host: str | None = None,
        api_url: str | None = None,
        hook_base: str | None = None,
        settings: Mapping[str, Any] | None = None,
    ) -> RepoReport:
        """Connects a repository, and runs its default branch. With `app_id`, `token` is the app's private key."""
        body = present(url=url, name=name, host=host, apiUrl=api_url, settings=settings)
        body.update(present(token=token, appId=app_id, hookBase=hook_base))
        return RepoReport.parse(await self._connection.call(Call("POST", "/repos", body, wait=HOST_WAIT)))

    @stream
    async def list(self) -> Items[RepoView]:
        """Lists the repositories, with the verdicts of their default branches."""
        return pages(self._connection, RepoView, "/repos")

    @operation
    async def get(self, name: str) -> RepoView:
        """Returns a repository."""
        return RepoView.parse(await self._connection.get(path("/repos/{}", name)))

    @operation
    async def set(self, name: str, settings: Mapping[str, Any]) -> RepoView:
        """Changes the given settings, and keeps the others."""
        call = Call("PATCH", path("/repos/{}", name), settings, wait=HOST_WAIT)
        return RepoView.parse(await self._connection.call(call))

    @operation
    async def run(
        self,
        name: str,
        *,
        ref: str | None = None,
        file: str | None = None,
        commit: str | None = None,
        inputs: Mapping[str, Any] | None = None,
        idempotency_key: str | None = None,
    ) -> Delivery:
        """Runs the files that a push of `ref` would start, or only `file`. Inputs that do not fit it are refused.

        A string in `inputs` is converted to the type that the file declares.
        """
        texts = {key: _text(value) for key, value in present(**(inputs or {})).items()}
        body = present(ref=ref, file=file, commit=commit, inputs=texts or None)
        call = Call("POST", path("/repos/{}/runs", name), body, idempotency_key=idempotency_key, wait=HOST_WAIT)
        return Delivery.parse(await self._connection.call(call))

    @operation
    async def files(self, name: str, *, ref: str | None = None) -> Sequence[RepoFile]:
        """Returns the workflow files of a branch or tag, or else of the default branch."""
        call = Call("GET", path("/repos/{}/files", name), query={"ref": ref}, wait=HOST_WAIT)
        return [RepoFile.parse(item) for item in (await self._connection.call(call))["items"]]

    @stream
    async def verdicts(self, name: str) -> Items[Verdict]:
        """Lists the verdicts of the open pull requests, and then those of the branches."""
        return pages(self._connection, Verdict, path("/repos/{}/verdicts", name))

    @operation
    async def deliveries(self, name: str) -> Sequence[Delivery]:
        """Returns the last 50 deliveries, newest first."""
        page = await self._connection.get(path("/repos/{}/deliveries", name))
        return [Delivery.parse(item) for item in page["items"]]

    @stream
    async def agent_work(
        self,
        repo: str | None = None,
        *,
        since: Duration | None = None,
        plan: int | None = None,
        needs_person: bool = False,
    ) -> Items[AgentWork]:
        """Lists the work of agents, newest first. `plan` selects an issue of `repo` and the tasks of its plan.

        Finished work is left out if its last activity is longer ago than `since`, by default 30 days.
        """
        query = present(repo=repo, since=milliseconds(since), plan=plan, needsPerson=needs_person or None)
        return pages(self._connection, AgentWork, "/agent-work", **query)

    @operation
    async def agent_figures(self, repo: str | None = None, *, since: Duration | None = None) -> AgentFigures:
        """Returns the merges, the cost and the waste of agents, by default for the last 30 days."""
        figures = await self._connection.get("/agent-work/figures", repo=repo, since=milliseconds(since))
        return AgentFigures.parse(figures)

    @operation
    async def repair(
        self, name: str, *, token: str | None = None, app_id: int | None = None, hook_base: str | None = None
    ) -> RepoReport:
        """Checks or replaces the token, and creates and tests the hook again."""
        body = present(token=token, appId=app_id, hookBase=hook_base)
        call = Call("POST", path("/repos/{}/repair", name), body, wait=HOST_WAIT)
        return RepoReport.parse(await self._connection.call(call))

    @operation
    async def check(self, name: str, *, create_labels: bool = False) -> RepoChecks:
        """Checks that the files of the default branch can run. A failed check is part of the result."""
        call = Call("POST", path("/repos/{}/check", name), {"createLabels": create_labels}, wait=HOST_WAIT)
        return RepoChecks.parse(await self._connection.call(call))

    @operation
    async def remove(self, name: str) -> RepoReport:
        """Cancels the repository's runs, and deletes its hook, secrets and environments."""
        return RepoReport.parse(await self._connection.call(Call("DELETE", path("/repos/{}", name), wait=HOST_WAIT)))


def _text(value: Any) -> str:
    """A value that JSON writes as a string, such as a date, is sent without its quotes."""
    written = encode_json(value)
    plain = json.loads(written)
    return plain if isinstance(plain, str) else written
