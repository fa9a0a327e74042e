"""The decorator that makes a handler a workflow of one step."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from .._values import Duration, milliseconds, present
from .._worker.handlers import P, Task, check_limits, check_name

R = TypeVar("R")


def function(
    name: str,
    *,
    calls: Mapping[str, Mapping[str, Any]] | None = None,
    timeout: Duration | None = None,
    retries: int | None = None,
    cancel_grace: Duration | None = "30s",
    step: Mapping[str, Any] | None = None,
    workflow: Mapping[str, Any] | None = None,
) -> Callable[[Callable[P, R]], Function[P, R]]:
    """Makes an `async def` a durable function. It takes the inputs of its run, and a `Flow`.

    Pass it to a `Worker` among its `tasks`, and its `definition` to `workflows.apply` or `runs.start`.

    Args:
        name: The name of the workflow and of its action.
        calls: The steps that `Flow.call` may run, as in a workflow file.
        timeout: How long the function may work between two entries of its journal. Waits do not count.
        retries: How many attempts may follow an error outside the steps.
        cancel_grace: How long the function may clean up after a cancel. With `None`, it is stopped at once.
        step: Further fields of the function's step, such as `labels`.
        workflow: Further fields of its workflow, such as `triggers` and `budget`.
    """
    check_name(name, "function")
    timeout_ms = check_limits(name, timeout, retries)
    fields = present(calls=calls, cancelGrace=milliseconds(cancel_grace)) | dict(step or {})
    return lambda body: Function(name, body, timeout_ms, retries, fields, dict(workflow or {}))


class Function(Task[P, R]):
    """A function that `@function` has marked."""

    _parameters = ("input", "flow")
    _is_durable = True

    def __init__(
        self,
        name: str,
        function: Callable[P, R],
        timeout_ms: int | None,
        retries: int | None,
        step: Mapping[str, Any],
        workflow: Mapping[str, Any],
    ) -> None:
        super().__init__(name, function, timeout_ms, retries)
        self._step_fields = step
        self._workflow_fields = workflow

    def __get__(self, instance: object, owner: object = None) -> Function[..., R]:
        bound: Function[..., R] = self._bind(instance)
        return bound

    def _options(self) -> tuple[Any, ...]:
        return *super()._options(), self._step_fields, self._workflow_fields

    @property
    def definition(self) -> dict[str, Any]:
        """The workflow whose only step is this function."""
        step = {"id": "main", "action": self.name, "with": "${{ inputs }}", **self.limits, **self._step_fields}
        return {"name": self.name, **self._workflow_fields, "steps": [step]}

    def step(self, id: str, config: Any = None, *, timeout: Duration | None = None, **fields: Any) -> dict[str, Any]:
        """Returns the function as a step of a larger workflow, with its `calls`. `config` is its input."""
        return {**self._step_fields, **super().step(id, config, timeout=timeout, **fields)}
