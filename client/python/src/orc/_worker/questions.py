"""The question that a handler asks a person."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from .._values import Duration, milliseconds, present


@dataclass(frozen=True)
class Question:
    """The argument of `ask`. With the same content, it is the same question and keeps its answer.

    Attributes:
        prompt: The text for the approvers.
        key: Distinguishes questions of one step that have the same content.
        kind: `question` needs a text as its answer. Any other kind needs only a decision.
        options: Suggested answers.
        details: Further data to show.
        form: A JSON Schema for the `data` of the answer.
        approvers: The users who may answer. Without names, any approver may.
        self_approval: Whether the user who started the run may answer.
        timeout: How long the question waits. The default is one day.
    """

    prompt: str
    key: str = ""
    kind: str = "question"
    options: Sequence[str] = ()
    details: Any = None
    form: Mapping[str, Any] | None = None
    approvers: Sequence[str] = ()
    self_approval: bool = True
    timeout: Duration | None = None


def request_body(question: Question, token: int) -> dict[str, Any]:
    """Returns the body of `POST /tasks/{id}/questions`."""
    return {"token": token, "question": question_fields(question)}


def question_fields(question: Question) -> dict[str, Any]:
    """Returns a question as the API reads it."""
    fields = vars(question) | {"timeout": milliseconds(question.timeout)}
    fields["selfApproval"] = fields.pop("self_approval")
    return present(**fields)
