"""Which functions can be handlers, and how their payloads are converted."""

from __future__ import annotations

import functools
import json
import sys
import traceback
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from enum import Enum
from typing import TYPE_CHECKING, Any, Generic, Literal, Optional, TypeVar, Union

import pydantic
import pytest
from typing_extensions import NotRequired, TypedDict

from orc import Context, TaskError, UsageError, Worker, encode_json, message, task

if TYPE_CHECKING:
    from orc import Context as OnlyForTypeCheckers

T = TypeVar("T")


class Colour(Enum):
    RED = "red"


@dataclass
class Tree:
    size: int
    children: list[Tree] = field(default_factory=list)


@dataclass
class Page(Generic[T]):
    first: T
    rest: list[T]


class Row(TypedDict):
    id: int
    note: NotRequired[str]


class Model(pydantic.BaseModel):
    learning_rate: float = pydantic.Field(alias="learningRate", gt=0)


def convert(annotation, payload):
    def handler(value):
        return value

    handler.__annotations__ = {"value": annotation}
    return task("a")(handler).apply(payload, None)


@pytest.mark.parametrize(
    ("annotation", "payload", "expected"),
    [
        (Tree, {"size": 1, "children": [{"size": 2, "children": []}]}, Tree(1, [Tree(2)])),
        (Page[Colour], {"first": "red", "rest": ["red"]}, Page(Colour.RED, [Colour.RED])),
        (tuple[Page[int], Page], [{"first": 1, "rest": []}, {"first": "a", "rest": []}], (Page(1, []), Page("a", []))),
        (Row, {"id": 1}, {"id": 1}),
        (Model, {"learningRate": 0.5}, Model(learningRate=0.5)),
        (dict[str, list[Model]], {"a": [{"learningRate": 1}]}, {"a": [Model(learningRate=1)]}),
        (tuple[Colour, Literal[1, 2]], ["red", 2], (Colour.RED, 2)),
        (Union[int, set[str]], ["a"], {"a"}),
        (Optional[dict], None, None),
        (datetime, "2026-01-02T00:00:00+00:00", datetime(2026, 1, 2, tzinfo=timezone.utc)),
        (Any, [None], [None]),
    ],
)
def test_a_type_works_as_input_and_as_output(annotation, payload, expected):
    assert convert(annotation, payload) == expected
    assert json.loads(encode_json(expected)) == payload


@pytest.mark.parametrize(("fraction", "microseconds"), [("5", 500_000), ("123456789", 123_456)])
def test_a_time_may_have_any_number_of_decimals(fraction, microseconds):
    assert convert(datetime, f"2026-01-02T00:00:00.{fraction}Z").microsecond == microseconds


def test_unknown_fields_and_an_absent_payload_are_tolerated():
    assert convert(Tree, {"size": 1, "novel": 2}) == Tree(1)
    assert convert(dict, None) == {}


@pytest.mark.parametrize(
    ("annotation", "payload", "reason"),
    [
        (Tree, {"size": 1, "children": [{"size": "2"}]}, "payload.children[0].size must be an integer, not '2'"),
        (Tree, None, "payload.size is missing"),
        (Row, {"note": "a"}, "payload.id is missing"),
        (Model, {"learningRate": 0}, "greater than 0"),
        (int, True, "must be an integer"),
        (float, 10**400, "must be a number"),
        (dict, [], "must be an object"),
        (list[str], "ab", "must be a list"),
        (tuple[int, int], [1], "a list of 2 items"),
        (Colour, "blue", "one of ['red']"),
        (datetime, "soon", "a datetime as text"),
    ],
)
def test_a_payload_that_does_not_fit_is_named(annotation, payload, reason):
    with pytest.raises(TaskError) as raised:
        convert(annotation, payload)
    assert (raised.value.code, raised.value.retryable) == ("INVALID_PAYLOAD", False)
    assert reason in raised.value.message


@pytest.mark.parametrize("annotation", [int, dict[str, int], Model])
def test_a_payload_error_quotes_no_piece_of_a_secret(annotation):
    payload = {"learningRate": "hunter2-" * 10}
    with pytest.raises(TaskError) as raised:
        convert(annotation, payload)
    assert "hunter2" not in "".join(traceback.format_exception(raised.type, raised.value, None))


def generator(payload):
    yield payload


def context_first(ctx: Context, payload): ...
def unknown_name(payload: Missing): ...  # noqa: F821
def binary_keys(payload: dict[bytes, str]): ...


@pytest.mark.parametrize(
    "function",
    [lambda: 1, lambda a, b, c: 1, lambda a, *, b: 1, generator, context_first, unknown_name, binary_keys],
)
def test_a_wrong_handler_fails_at_registration(function):
    with pytest.raises(TypeError, match="the handler of a"):
        task("a")(function)


def test_an_annotation_that_cannot_be_evaluated_is_explained():
    with pytest.raises(TypeError, match="top level of the module"):
        task("a")(unknown_name)
    if sys.version_info < (3, 10):
        with pytest.raises(TypeError, match="use `Optional`"):
            convert("int | None", 1)


def test_the_context_does_not_replace_the_default_of_another_parameter():
    def annotated(_, attempt: Context | None = None):
        return attempt

    context = Context()
    handlers = [lambda _, factor=2: factor, lambda _, ctx=None: ctx, annotated]
    assert [task("a")(each).apply(None, context) for each in handlers] == [2, context, context]


@pytest.mark.parametrize(
    ("timeout", "sent"), [(90, 90_000), (timedelta(seconds=1.5), 1500), ("2m", "2m"), (None, 5_400_000)]
)
@pytest.mark.parametrize("default", ["1h30m", "1h 30m", "1.5h"])
def test_the_timeout_of_a_step_is_in_seconds_like_every_duration(default, timeout, sent):
    assert task("a", timeout=default)(lambda _: 1).step("b", timeout=timeout)["timeout"] == sent


def test_a_timeout_in_the_payload_does_not_limit_the_step():
    @dataclass
    class Request:
        action: str
        timeout: object

    step = task("a")(lambda _: 1).step
    assert step("b", Request("opened", 30))["config"] == {"action": "opened", "timeout": "${{ 30 }}"}
    assert step("b", {"timeout": "5s"})["config"] == {"timeout": '${{ "5s" }}'}
    assert step("b", {"timeout": "${{ inputs.t }}"})["config"] == {"timeout": "${{ inputs.t }}"}
    assert step("b", {"timeout": 30}, timeout=5)["config"] == {"timeout": 30}


def test_methods_partial_functions_and_objects_are_handlers():
    class Service:
        async def __call__(self, tree: Tree): ...

        def scale(self, factor, tree: Tree, ctx: OnlyForTypeCheckers):
            return factor * tree.size * ctx.attempt

    assert task("a")(Service()).is_async
    scale = task("a")(functools.partial(Service().scale, 3))
    assert scale.apply({"size": 2}, Context()) == scale(Tree(2), Context()) == 6


@pytest.mark.parametrize(
    "mistake",
    [
        lambda: task(print),
        lambda: task("a", retries=-1),
        lambda: task("a", timeout="an hour"),
        lambda: message("a")(lambda payload, ctx: 1),
        lambda: Worker(tasks=[print]),
        lambda: Worker(tasks=[task("a")(lambda _: 1), task("a")(lambda _: 2)]),
        lambda: Worker(slots=0),
        lambda: Worker(id="Not/valid"),
        lambda: Worker(labels={"gpu": True}),
        lambda: TaskError("the message without a code", "a"),
    ],
)
def test_a_mistake_fails_before_the_worker_starts(mistake):
    with pytest.raises((TypeError, UsageError)):
        mistake()
