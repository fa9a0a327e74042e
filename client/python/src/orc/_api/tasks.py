"""Schedules and follows tasks that belong to no workflow."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any

from .._core.connection import Call, Connection
from .._core.modes import Api, Items, Mode, operation, stream
from .._core.nodes import path
from .._errors import NotCompletedError, UsageError
from .._values import Duration, Priority, milliseconds, present
from ..views import LogLine, TaskView
from .reading import Names, follow_log, label_filter, pages, read_log, wait_for_end

if TYPE_CHECKING:
    from .._worker.handlers import Task


class Tasks(Api[Mode]):
    """Tasks: units of work for workers."""

    @operation
    async def schedule(
        self,
        action: str | Task[..., Any],
        payload: Any = None,
        *,
        name: str | None = None,
        priority: Priority | None = None,
        timeout: Duration | None = None,
        retries: int | None = None,
        retry_delay: Duration | None = None,
        heartbeat_timeout: Duration | None = None,
        run_at: datetime | Duration | None = None,
        dependencies: Sequence[str | TaskHandle[Any]] | None = None,
        labels: Mapping[str, str] | None = None,
        rate_limit: tuple[int, Duration] | None = None,
        rate_limit_key: str | None = None,
        fairness_key: str | None = None,
        fairness_weight: int | None = None,
        idempotency_key: str | None = None,
    ) -> TaskHandle[Mode]:
        """Creates a task.

        Args:
            action: The name of an action, or a `@task` function, which also supplies `timeout` and `retries`.
            payload: The input of the handler.
            name: A name for people, by default the action.
            priority: Tasks with a higher priority start first.
            timeout: The time limit of one attempt.
            retries: How many attempts may follow the first.
            retry_delay: The pause between two attempts.
            heartbeat_timeout: An attempt fails unless its handler calls `ctx.heartbeat()` this often.
            run_at: The earliest start, as a time or as a delay.
            dependencies: The tasks that must complete first, as ids or handles.
            labels: Labels that the worker must have.
            rate_limit: How many attempts may start within a period, as in `(10, "1s")`.
            rate_limit_key: Tasks with the same key and period share the limit. Default: those of the action do.
            fairness_key: The waiting tasks of an action take turns by this key, such as the name of a tenant.
            fairness_weight: The key's share of the turns, from 1 to 1,000.
            idempotency_key: The same call with the same key creates only one task within 24 hours.
        """
        if (rate_limit_key is not None and not rate_limit) or (fairness_weight is not None and fairness_key is None):
            raise UsageError("`rate_limit_key` needs a `rate_limit`, and `fairness_weight` needs a `fairness_key`")
        body = _defaults(action)
        if retries is not None:
            body["retry"] = {"limit": retries + 1}
        if retry_delay is not None:
            body["retry"] = {**body.get("retry", {}), "delay": milliseconds(retry_delay)}
        body |= present(
            name=name,
            payload=payload,
            priority=priority,
            timeout=milliseconds(timeout),
            heartbeatTimeout=milliseconds(heartbeat_timeout),
            runAt=_timestamp(run_at) if isinstance(run_at, datetime) else milliseconds(run_at),
            dependencies=dependencies and [getattr(each, "id", each) for each in dependencies],
            labels=labels,
            rateLimit=rate_limit and present(limit=rate_limit[0], per=milliseconds(rate_limit[1]), key=rate_limit_key),
            fairness=None if fairness_key is None else present(key=fairness_key, weight=fairness_weight),
        )
        return TaskHandle(self._connection, (await self._connection.post("/tasks", body, idempotency_key))["taskId"])

    @operation
    async def schedule_many(
        self,
        action: str | Task[..., Any],
        payloads: Iterable[Any],
        *,
        priority: Priority | None = None,
        idempotency_key: str | None = None,
    ) -> Sequence[TaskHandle[Mode]]:
        """Creates one task for each of up to 1,000 payloads. One request creates all of them or none."""
        shared = _defaults(action) | present(priority=priority)
        body = [{**shared, "payload": payload} for payload in payloads]
        created = (await self._connection.post("/tasks", body, idempotency_key))["tasks"] if body else []
        return [TaskHandle(self._connection, task["taskId"]) for task in created]

    def handle(self, id: str) -> TaskHandle[Mode]:
        """Returns the handle of an existing task, without calling the cluster."""
        return TaskHandle(self._connection, id)

    @stream
    async def list(
        self,
        *,
        status: Names | None = None,
        action: Names | None = None,
        run_id: str | None = None,
        labels: Mapping[str, str] | None = None,
    ) -> Items[TaskView]:
        """Lists the tasks that match all filters, newest first."""
        label = label_filter(labels)
        return pages(self._connection, TaskView, "/tasks", status=status, action=action, runId=run_id, label=label)


def _defaults(action: str | Task[..., Any]) -> dict[str, Any]:
    if isinstance(action, str):
        return {"name": action, "action": action}
    if not hasattr(action, "limits"):
        raise UsageError(f'{action!r} is not an action: pass its name, or mark the function with @task("NAME")')
    return {"name": action.name, "action": action.name, **action.limits}


def _timestamp(time: datetime) -> str:
    return time.astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class TaskHandle(Api[Mode]):
    """One task.

    Attributes:
        id: The id of the task.
    """

    def __init__(self, connection: Connection, id: str) -> None:
        super().__init__(connection)
        self.id = id
        self._path = path("/tasks/{}", id)

    def __repr__(self) -> str:
        return f"TaskHandle({self.id!r})"

    @operation
    async def get(self) -> TaskView:
        """Returns the task as it is now."""
        return TaskView.parse(await self._connection.get(self._path))

    @operation
    async def wait(self, timeout: Duration | None = None) -> TaskView:
        """Returns the task once it has ended in any way. After `timeout`, the error is `DEADLINE_EXCEEDED`."""
        return await wait_for_end(self._connection, TaskView, self.id, self._path, timeout)

    @operation
    async def result(self, timeout: Duration | None = None) -> Any:
        """Waits like `wait`, and returns the output. Raises `NotCompletedError` unless the task completed."""
        task = await wait_for_end(self._connection, TaskView, self.id, self._path, timeout)
        if task.status != "completed":
            raise NotCompletedError(task.id, task.status, task.raw.get("error"))
        return task.output

    @stream
    async def logs(self, *, follow: bool = False, tail: int | None = None) -> Items[LogLine]:
        """Reads the log so far, or its last `tail` lines. With `follow`, it continues until the task ends."""
        return (follow_log if follow else read_log)(self._connection, self._path, tail=tail)

    @operation
    async def cancel(self, reason: str | None = None) -> None:
        """Cancels the task. A worker that is executing it is asked to stop."""
        await self._connection.post(f"{self._path}/cancel", present(reason=reason))

    @operation
    async def set_priority(self, priority: Priority) -> None:
        """Changes the priority of a task that has not ended."""
        await self._connection.send(Call("PATCH", self._path, {"priority": priority}))
