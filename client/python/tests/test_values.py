"""A handler receives the value that was sent."""

import json
import pickle
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Optional, Union

import pytest
from pydantic import AliasPath, BaseModel, Field, RootModel, SecretStr, computed_field, field_serializer
from pydantic.alias_generators import to_camel
from test_handlers import convert

from orc import Context, TaskError, Worker, encode_json, message, task


@dataclass
class Deploy:
    service: str


@dataclass
class Rollback:
    service: str
    to: int = 0


class Plain(BaseModel):
    size: int = 0


class Aliased(Plain, extra="forbid"):
    dry_run: bool = Field(False, serialization_alias="dryRun")
    zone: str = Field("", validation_alias=AliasPath("zones", 0))


class Computed(Plain, extra="forbid", alias_generator=to_camel):
    @computed_field
    def twice_the_size(self) -> int:
        return 2 * self.size


class Nested(BaseModel):
    parts: Optional[dict[str, list[Union[Computed, Aliased]]]]


DRY = Aliased(dry_run=True, zones=["a"])


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Union[Deploy, Rollback], Rollback("api", 3)),
        (Union[Deploy, Rollback], Deploy("api")),
        (Union[list[Deploy], list[Rollback]], [Rollback("api", 3)]),
        (Union[Rollback, Deploy], Deploy("api")),
        (Union[list[Rollback], list[Deploy]], [Deploy("api")]),
        (Union[Plain, Aliased], DRY),
        (Union[Aliased, Plain], Plain(size=1)),
        (Union[float, int], 2**60 + 1),
        (Aliased, DRY),
        (Computed, Computed(size=2)),
        (Nested, Nested(parts={"a": [DRY, Computed(size=2)]})),
        (RootModel[list[Aliased]], RootModel[list[Aliased]]([DRY])),
        (dict[int, dict[str, int]], {-1: {"2": 3}}),
    ],
)
def test_a_value_arrives_as_it_was_sent(annotation, value):
    assert convert(annotation, json.loads(encode_json(value))) == value


def test_workflows_see_aliases_and_computed_fields():
    written = [{"size": 0, "dryRun": True, "zone": "a"}, {"size": 2, "twiceTheSize": 4}]
    assert json.loads(encode_json([DRY, Computed(size=2)])) == written


def test_a_class_with_defaults_comes_before_a_later_dict():
    assert convert(Union[Rollback, dict], {"service": "api"}) == Rollback("api")


def test_a_union_tolerates_a_field_that_no_member_has():
    assert convert(Union[Deploy, Rollback], {"service": "api", "to": 3, "novel": 1}) == Rollback("api", 3)


@pytest.mark.parametrize("annotation", [Computed, dict[int, int]])
def test_a_wrong_key_is_refused(annotation):
    with pytest.raises(TaskError, match="novel"):
        convert(annotation, {"novel": 1})


def test_a_secret_is_not_sent_as_asterisks():
    class Login(BaseModel):
        keys: list[SecretStr]

    class Revealed(Login):
        @field_serializer("keys", when_used="json")
        def reveal(self, keys):
            return [key.get_secret_value() for key in keys]

    for value in (SecretStr("abc"), Login(keys=["abc"])):
        with pytest.raises(TypeError, match="orc secret set"):
            encode_json(value)
    assert encode_json(Revealed(keys=["abc"])) == '{"keys":["abc"]}'


def test_numbers_of_numpy_are_written_but_not_its_times():
    def scalar(kind, value):
        members = {"__module__": "numpy", "dtype": SimpleNamespace(kind=kind), "tolist": lambda _: value}
        return type("generic", (), members)()

    assert encode_json([scalar("f", 0.5), scalar("i", 3), scalar("b", True)]) == "[0.5,3,true]"
    with pytest.raises(TypeError, match="no JSON form"):
        encode_json(scalar("M", 10**18))


@dataclass
class Service:
    zone: str

    @task("go", retries=2)
    def go(self, payload: Deploy):
        return self.zone, payload

    @message("ask")
    def ask(self, payload):
        return self.zone, payload


def test_a_method_gets_its_instance_and_the_payload():
    assert Service("a").go.apply({"service": "api"}, Context()) == ("a", Deploy("api"))
    assert Service("b").ask.apply(1, None) == Service("b").ask(1) == ("b", 1)
    with pytest.raises(TypeError, match="take it from an instance"):
        Worker([Service.go])


def test_a_function_outside_a_class_may_call_its_payload_cls():
    assert task("label")(lambda cls: cls).apply("cat", Context()) == "cat"


@task("decorated", retries=2)
def decorated(payload):
    return payload


def undecorated(payload):
    return payload


@pytest.mark.parametrize("handler", [decorated, task("a", retries=2)(undecorated), Service("a").go])
def test_a_handler_can_be_pickled_for_a_process_pool(handler):
    copy = pickle.loads(pickle.dumps(handler))
    assert (copy(7), copy.name, copy.retries) == (handler(7), handler.name, 2)


def test_a_handle_is_a_dependency(orc, name):
    first, second = orc.tasks.schedule_many(name, [1, 2])
    last = orc.tasks.schedule(name, dependencies=[first, second.id])
    assert set(last.get().raw["dependencies"]) == {first.id, second.id}
