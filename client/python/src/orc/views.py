"""The objects that the cluster returns.

Their attributes are the most used fields of the HTTP API. `raw` has the whole JSON object, including fields that
this version of the library does not know. Statuses are plain text, so a new status does not break a program.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields
from datetime import datetime
from functools import cache
from typing import Any, TypeVar

_V = TypeVar("_V", bound="View")
_ENDED = ("completed", "failed", "cancelled", "timed_out")


@dataclass(frozen=True)
class View:
    """The base of all views."""

    raw: Mapping[str, Any] = field(repr=False)

    @classmethod
    def parse(cls: type[_V], raw: Mapping[str, Any]) -> _V:
        """Creates the view of a JSON object."""
        view: type = cls
        return cls(raw, *(read(raw.get(key)) for key, read in _readers(view)))


@dataclass(frozen=True)
class Failure(View):
    """The reason why a run, step, task or message failed."""

    code: str
    message: str


@dataclass(frozen=True)
class StepView(View):
    """A step of a run."""

    id: str
    name: str
    type: str
    status: str
    output: Any
    error: Failure | None
    attempts: int
    approval_id: str | None


@dataclass(frozen=True)
class RunView(View):
    """A run. In a list, it has no `inputs`, `outputs`, `error` and `steps`."""

    id: str
    workflow: str
    status: str
    conclusion: str | None
    inputs: Any
    outputs: Any
    error: Failure | None
    priority: int
    labels: dict[str, str]
    steps: list[StepView]
    created_at: datetime
    started_at: datetime | None
    ended_at: datetime | None

    @property
    def ended(self) -> bool:
        """Whether the status is final."""
        return self.status in _ENDED


@dataclass(frozen=True)
class TaskView(View):
    """A task. In a list, it has no `payload` and `output`."""

    id: str
    name: str
    action: str
    status: str
    payload: Any
    output: Any
    error: Failure | None
    attempts: int
    component: str | None
    run_id: str | None
    step_id: str | None
    priority: int
    created_at: datetime
    ended_at: datetime | None

    @property
    def ended(self) -> bool:
        """Whether the status is final."""
        return self.status in _ENDED


@dataclass(frozen=True)
class LogLine(View):
    """A line that a task has logged. `stream` is `stdout`, `stderr` or `system`."""

    at: datetime
    stream: str
    text: str
    task_id: str | None
    step_id: str | None
    attempt: int


@dataclass(frozen=True)
class Event(View):
    """A fact that the cluster has recorded. `seq` is its position in every stream."""

    seq: int
    rev: int
    type: str
    at: datetime
    subject: str
    data: Any


@dataclass(frozen=True)
class WorkflowApplied(View):
    """The result of storing a workflow. `created` is false if the latest version had the same content."""

    name: str
    version: int
    created: bool
    warnings: list[str]


@dataclass(frozen=True)
class WorkflowValidated(View):
    """The result of checking a workflow. Each error has `pointer` and `detail`."""

    valid: bool
    errors: list[dict[str, Any]]
    warnings: list[str]


@dataclass(frozen=True)
class WorkflowView(View):
    """A stored workflow. In a list, it has no `definition`."""

    name: str
    title: str
    version: int
    paused: bool
    definition: Any


@dataclass(frozen=True)
class WorkflowVersion(View):
    """A version of a stored workflow."""

    version: int
    digest: str
    created_at: datetime


@dataclass(frozen=True)
class StateEntry(View):
    """A state key with its value."""

    key: str
    value: Any
    version: int
    rev: int
    expires_at: datetime | None


@dataclass(frozen=True)
class StateVersion(View):
    """A version of a state key."""

    version: int
    value: Any
    at: datetime

    @property
    def deleted(self) -> bool:
        """Whether this version is a deletion, as opposed to the value `None`."""
        return "value" not in self.raw


@dataclass(frozen=True)
class StateChange(View):
    """A change of a state key. Pass `seq` as `since` to continue a watch after this change."""

    seq: int
    key: str
    version: int
    old_value: Any
    new_value: Any
    expired: bool

    @property
    def deleted(self) -> bool:
        """Whether the key was deleted or has expired, as opposed to set to `None`."""
        return "newValue" not in self.raw


@dataclass(frozen=True)
class Snapshot(View):
    """A snapshot of all state keys. `keys` is their number."""

    id: str
    name: str | None
    metadata: Any
    keys: int
    created_at: datetime


@dataclass(frozen=True)
class KeyDifference(View):
    """A key that was `added`, `removed` or `changed`. `before` and `after` have `version` and `value`."""

    key: str
    change: str
    before: Mapping[str, Any] | None
    after: Mapping[str, Any] | None


@dataclass(frozen=True)
class Reply(View):
    """The answer of one component to a broadcast: a `payload` or an `error`."""

    component_id: str
    payload: Any
    error: Failure | None


@dataclass(frozen=True)
class Approval(View):
    """A step that waits for a person's decision. `request` has the `prompt`, the `form` and the `subject`."""

    id: str
    run_id: str
    workflow: str
    step: str
    request: Any
    approvers: list[str]
    until: datetime | None
    digest: str | None = None


@dataclass(frozen=True)
class QuestionAnswer(View):
    """How the question of a task ended. `comment` is the text of the answer."""

    approved: bool
    timed_out: bool
    by: str | None
    comment: str | None
    data: Any


@dataclass(frozen=True)
class JournalEntry(View):
    """An entry in the journal of a durable function. Of the entries with one key, the last one counts."""

    number: int
    key: str
    kind: str
    state: str
    value: Any
    error: Failure | None
    at: datetime


@dataclass(frozen=True)
class Divergence(View):
    """A live run that new code does not fit. `key` names the entry, unless the code has failed between two calls."""

    function: str
    run_id: str | None
    task_id: str
    key: str | None
    reason: str


@dataclass(frozen=True)
class Delivery(View):
    """A change of a repository or a manual run. `reason` says why it, or one of the files, started no run."""

    id: str
    result: str
    ref: str | None
    sha: str | None
    reason: str | None
    runs: list[str]


@dataclass(frozen=True)
class Verdict(View):
    """The result of the newest commit of a branch or pull request.

    `files` have `file`, `status` and maybe `runId`. A workflow of the host's own CI may have `url`, and the list
    `failedJobs`. `reason` says why the status is `none`, and what to do.
    """

    ref: str
    sha: str
    status: str
    reason: str | None
    tested_sha: str | None
    files: list[dict[str, str]]


@dataclass(frozen=True)
class RepoSchedule(View):
    """A `cron` trigger of a repository's file. `name` is `REPO/FILE:TRIGGER`, and a pause leaves `next` empty."""

    name: str
    file: str
    workflow: str
    id: str
    cron: str
    timezone: str
    overlap: str
    paused: bool
    next: datetime | None
    last_run_id: str | None


@dataclass(frozen=True)
class RepoView(View):
    """A connected repository. `verdict` and `schedules` are those of its default branch."""

    name: str
    url: str
    host: str
    default_branch: str
    verdict: Verdict | None
    schedules: list[RepoSchedule]
    badge_url: str | None
    tracker: str | None = None


@dataclass(frozen=True)
class RepoReport(View):
    """The result of adding, repairing or removing a repository."""

    repo: RepoView
    delivery: Delivery | None
    warnings: list[str]


@dataclass(frozen=True)
class RepoCheck(View):
    """A problem of a repository's set-up with its fix, or a check that has found none."""

    name: str
    status: str
    message: str
    fix: str | None


@dataclass(frozen=True)
class RepoChecks(View):
    """The checks of a repository's set-up. `status` is the worst of `ok`, `warning` and `error`."""

    status: str
    checks: list[RepoCheck]


@dataclass(frozen=True)
class RepoFile(View):
    """A workflow file of a commit, with the inputs that it declares. `error` says why it is invalid."""

    file: str
    workflow: str
    title: str | None
    inputs: dict[str, Any]
    error: str | None


@dataclass(frozen=True)
class AgentPullRequest(View):
    """A pull request of an agent. `state` is `open`, `merged` or `closed`."""

    number: int
    url: str
    state: str


@dataclass(frozen=True)
class AgentWork(View):
    """The work of one workflow file on an issue, a pull request or a commit. `actor` says who has to act."""

    repo: str
    file: str
    kind: str
    name: str
    number: int | None
    title: str
    url: str | None
    phase: str
    reason: str
    actor: str | None
    owner: str | None
    run_id: str | None
    pull_requests: list[AgentPullRequest]
    rounds: int
    cost_usd: float
    is_cost_guessed: bool
    waste_usd: float
    blockers: list[str]
    parent: int | None
    tasks: list[int]
    active_at: datetime


@dataclass(frozen=True)
class AgentTotals(View):
    """The figures of one group of work. A ratio is `None` while its divisor is 0."""

    name: str
    ended: int
    landed: int
    merge_rate: float | None
    merges: int
    merges_at_first_review: int
    cost_usd: float
    is_cost_guessed: bool
    cost_per_merge_usd: float | None
    waste_usd: float
    rounds: int
    rounds_by_cause: dict[str, int]


@dataclass(frozen=True)
class AgentFigures(View):
    """The figures of agents in total, and for each repository, workflow file, model and day."""

    total: AgentTotals
    by_repo: list[AgentTotals]
    by_file: list[AgentTotals]
    by_model: list[AgentTotals]
    by_day: list[AgentTotals]


@cache
def _readers(view: type[View]) -> list[tuple[str, Callable[[Any], Any]]]:
    """Returns the JSON name of each attribute after `raw`, and the function that converts its value."""
    return [
        (re.sub(r"_(.)", lambda match: match[1].upper(), attribute.name), _reader(str(attribute.type)))
        for attribute in fields(view)[1:]
    ]


def _reader(annotation: str) -> Callable[[Any], Any]:
    """The API leaves out empty lists, empty objects and false flags, so the reader fills them in."""
    if annotation.startswith("datetime"):
        return lambda text: text and datetime.fromisoformat(text.replace("Z", "+00:00"))
    views: tuple[type[View], ...] = (Failure, Delivery, Verdict, RepoView, AgentTotals)
    if nested := {view.__name__: view for view in views}.get(annotation.removesuffix(" | None")):
        return lambda raw: raw and nested.parse(raw)
    lists: tuple[type[View], ...] = (StepView, RepoSchedule, RepoCheck, AgentPullRequest, AgentTotals)
    if listed := {f"list[{view.__name__}]": view for view in lists}.get(annotation):
        return lambda items: [listed.parse(item) for item in items or ()]
    if annotation.startswith("list"):
        return lambda items: items or []
    if annotation.startswith("dict"):
        return lambda items: items or {}
    return bool if annotation == "bool" else lambda value: value
