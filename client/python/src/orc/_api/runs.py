"""Starts, follows and controls runs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from .._core.connection import Call, Connection
from .._core.feed import Feed
from .._core.modes import Api, Items, Mode, operation, stream
from .._core.nodes import path
from .._errors import NotCompletedError
from .._values import Duration, Priority, json_bytes, present
from ..views import Divergence, Event, LogLine, RunView
from .events import seq_before
from .reading import Names, follow_events, follow_log, label_filter, pages, read_log, wait_for_end

if TYPE_CHECKING:
    from .._worker.handlers import Task

END_EVENTS = {
    *("workflow.completed", "workflow.failed", "workflow.cancelled", "workflow.timedOut"),
    *("workflow.childCompleted", "workflow.childFailed", "workflow.childCancelled", "workflow.childTimedOut"),
}


class Runs(Api[Mode]):
    """The runs of workflows."""

    @operation
    async def start(
        self,
        workflow: str | Mapping[str, Any],
        inputs: Any = None,
        *,
        version: int | None = None,
        labels: Mapping[str, str] | None = None,
        priority: Priority | None = None,
        dedupe: str | None = None,
        concurrency_key: str | None = None,
        idempotency_key: str | None = None,
        trace: Mapping[str, str] | None = None,
    ) -> RunHandle[Mode]:
        """Starts a run.

        Args:
            workflow: The name of a stored workflow, or a definition.
            inputs: A mapping, dataclass or pydantic model.
            version: The version of the stored workflow, by default the latest.
            labels: Labels by which lists can be filtered.
            priority: Replaces the priority of the workflow.
            dedupe: While a run of the workflow with this key is active, that run is returned instead.
            concurrency_key: Replaces the `concurrency.group` of the workflow.
            idempotency_key: The same call with the same key starts only one run within 24 hours.
            trace: The W3C `traceparent` and `tracestate` of a trace that the run continues.
        """
        options = present(
            version=version, labels=labels, priority=priority, dedupe=dedupe, concurrencyKey=concurrency_key
        )
        body = {**start_body(workflow, inputs), **options}
        call = Call("POST", "/runs", body, headers=_trace_headers(trace), idempotency_key=idempotency_key)
        return RunHandle(self._connection, (await self._connection.call(call))["runId"])

    @operation
    async def signal_or_start(
        self,
        workflow: str | Mapping[str, Any],
        name: str,
        data: Any = None,
        *,
        dedupe: str,
        inputs: Any = None,
        version: int | None = None,
        labels: Mapping[str, str] | None = None,
        priority: Priority | None = None,
        concurrency_key: str | None = None,
        idempotency_key: str | None = None,
        trace: Mapping[str, str] | None = None,
    ) -> RunHandle[Mode]:
        """Sends the signal `name` to the active run with the key `dedupe`, and starts that run if there is none.

        If the run ends before a step has taken the signal, the next run of the key gets it. The other arguments are
        those of `start`. If 100 signals wait in the run until the client's timeout, the error is `LIMIT_EXCEEDED`.
        """
        options = present(
            version=version, labels=labels, priority=priority, dedupe=dedupe, concurrencyKey=concurrency_key
        )
        route, body = path("/signals/{}", name), {"run": {**start_body(workflow, inputs), **options}, "data": data}
        call = Call("POST", route, body, headers=_trace_headers(trace), idempotency_key=idempotency_key)
        return RunHandle(self._connection, (await self._connection.call(call))["runId"])

    @operation
    async def check_replay(self, functions: Iterable[Task[..., Any]]) -> Sequence[Divergence]:
        """Replays durable functions against the journals of their live runs, and returns the runs that do not fit.

        Call it before you deploy new code. It executes no step and writes nothing, but the code between steps runs.
        """
        from .replays import check_replay

        return await check_replay(self._connection, functions)

    def handle(self, id: str) -> RunHandle[Mode]:
        """Returns the handle of an existing run, without calling the cluster."""
        return RunHandle(self._connection, id)

    @stream
    async def list(
        self, *, status: Names | None = None, workflow: Names | None = None, labels: Mapping[str, str] | None = None
    ) -> Items[RunView]:
        """Lists the runs that match all filters, newest first."""
        return pages(self._connection, RunView, "/runs", status=status, workflow=workflow, label=label_filter(labels))


def start_body(workflow: str | Mapping[str, Any], inputs: Any) -> dict[str, Any]:
    """Returns the required part of `POST /runs`."""
    return {"workflow" if isinstance(workflow, str) else "definition": workflow, **present(inputs=inputs)}


def _trace_headers(trace: Mapping[str, str] | None) -> dict[str, str]:
    return {name: trace[name] for name in ("traceparent", "tracestate") if trace and trace.get(name)}


class RunHandle(Api[Mode]):
    """One run.

    Attributes:
        id: The id of the run.
    """

    def __init__(self, connection: Connection, id: str) -> None:
        super().__init__(connection)
        self.id = id
        self._path = path("/runs/{}", id)

    def __repr__(self) -> str:
        return f"RunHandle({self.id!r})"

    @operation
    async def get(self) -> RunView:
        """Returns the run as it is now."""
        return RunView.parse(await self._connection.get(self._path))

    @operation
    async def wait(self, timeout: Duration | None = None) -> RunView:
        """Returns the run once it has ended in any way. After `timeout`, the error is `DEADLINE_EXCEEDED`."""
        return await wait_for_end(self._connection, RunView, self.id, self._path, timeout)

    @operation
    async def result(self, timeout: Duration | None = None) -> Any:
        """Waits like `wait`, and returns the outputs. Raises `NotCompletedError` unless the run completed."""
        run = await wait_for_end(self._connection, RunView, self.id, self._path, timeout)
        if run.status != "completed":
            raise NotCompletedError(run.id, run.status, run.raw.get("error"))
        return run.outputs

    @stream
    async def events(self, *, since: int | None = None) -> Items[Event]:
        """Follows the events of the run until it ends: all that are still kept, or those after the `seq` `since`."""
        run, last_seq = RunView.parse(await self._connection.get(self._path)), None
        start = await seq_before(self._connection, run.raw["rev"]) if since is None else since
        if run.ended and (since is not None or not start):
            # The final event may be deleted, or lie before `since`. A stream would then wait for it forever.
            newest = (await self._connection.get(f"{self._path}/events", since=since, sort="-seq", limit=1))["items"]
            if not newest:
                return _no_events()
            last_seq = newest[0]["seq"]

        def is_last(event: Event) -> bool:
            return event.seq == last_seq or (event.type in END_EVENTS and event.subject == self.id)

        feed = Feed(self._connection, "/events/stream", {"run": self.id})
        if since is None and start:
            feed.pin()
        return follow_events(feed, start, lambda event: event, is_last, allows_gap=since is None)

    @stream
    async def logs(self, *, follow: bool = False, step: str | None = None, tail: int | None = None) -> Items[LogLine]:
        """Reads the log so far, or its last `tail` lines. With `follow`, it continues until the run ends."""
        return (follow_log if follow else read_log)(self._connection, self._path, step=step, tail=tail)

    @operation
    async def signal(self, name: str, data: Any = None, *, idempotency_key: str | None = None) -> None:
        """Sends a signal, which a `wait` step receives now or later."""
        body = json_bytes(data, self._connection.encoder)
        await self._connection.post(self._path + path("/signals/{}", name), body, idempotency_key)

    @operation
    async def cancel(self, reason: str | None = None) -> None:
        """Asks the run to stop. It ends after its tasks and its cleanup steps."""
        await self._connection.post(f"{self._path}/cancel", present(reason=reason))

    @operation
    async def terminate(self, reason: str | None = None) -> None:
        """Ends the run at once, without cleanup."""
        await self._connection.post(f"{self._path}/terminate", present(reason=reason))

    @operation
    async def pause(self) -> None:
        """Keeps the run from starting further steps."""
        await self._connection.post(f"{self._path}/pause")

    @operation
    async def resume(self) -> None:
        """Continues a paused run."""
        await self._connection.post(f"{self._path}/resume")

    @operation
    async def release(self) -> None:
        """Gives up the attempts whose worker is absent, which frees the run's groups and environments.

        Make sure first that their work has ended.
        """
        await self._connection.post(f"{self._path}/release")

    @operation
    async def retry(self, *, force: bool = False) -> RunHandle[Mode]:
        """Starts a new run that keeps the results of the completed steps. `force` lets it replace newer runs."""
        return await self._repeat("retry", None, force=force)

    @operation
    async def rerun(self, inputs: Any = None, *, from_step: str | None = None, force: bool = False) -> RunHandle[Mode]:
        """Starts a new run that repeats all steps, or those from `from_step` on. `inputs` replace single inputs."""
        return await self._repeat("rerun", present(inputs=inputs, fromStep=from_step), force=force)

    async def _repeat(self, how: str, body: Any, *, force: bool) -> RunHandle[Mode]:
        call = Call("POST", f"{self._path}/{how}", body, query={"force": "true"} if force else {})
        return RunHandle(self._connection, (await self._connection.call(call))["runId"])

    @operation
    async def delete(self) -> None:
        """Deletes a run that has ended."""
        await self._connection.send(Call("DELETE", self._path))


async def _no_events() -> Items[Event]:
    return
    yield  # This statement makes the function a generator.
