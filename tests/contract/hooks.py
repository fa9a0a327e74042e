"""Lets Schemathesis reach real resources, and keeps the node usable for the next case.

test_generated_requests.py sets the variables that this module reads.
"""

import atexit
import io
import json
import os
import re
import uuid
import zlib
from collections import Counter
from typing import Any

import requests
import schemathesis
import urllib3
from schemathesis import Case, HookContext, Response
from schemathesis.core.failures import Failure

import document
import expected
from resources import Resources

resources = Resources(os.environ["ORC_ADDR"], os.environ["ORC_TOKEN"], os.environ["ORC_CA"])
own_token_id = resources.call("GET", "/access/me")["id"]
settings = resources.call("GET", "/cluster/config")
operations: dict[str, document.Operation] = {}
real_paths: dict[str, dict[str, str]] = {}
expected_counts: Counter[str] = Counter()


@schemathesis.hook
def before_load_schema(_: HookContext, raw_schema: document.Json) -> None:
    document.forbid_undocumented_fields(raw_schema)
    document.forbid_undocumented_values(raw_schema)
    operations.update({f"{one.method} {one.path}": one for one in document.operations(raw_schema)})


@schemathesis.hook
def before_call(_: HookContext, case: Case[Any], kwargs: dict[str, Any]) -> None:
    kwargs["hooks"] = {"response": end_stream}
    # Three of four cases are improved. The choice depends only on the case, so that a replay sends the same request.
    if zlib.crc32(ascii((case.path_parameters, case.query, case.body)).encode()) % 4:
        improve(case)
    shorten_waits(case)
    if case.path.startswith("/api/v1/repos"):
        keep_local(case.body)
    if case.path.endswith("/sign-in") and isinstance(case.body, dict) and isinstance(case.body.get("url"), str):
        case.body["url"] = resources.provider_url  # The node would contact a generated address.
    if case.path_parameters.get("id") == own_token_id:
        case.path_parameters["id"] = "unknown"


@schemathesis.hook
def after_call(_: HookContext, case: Case[Any], response: Response) -> None:
    if response.status_code == 200 and case.operation.label == "PUT /api/v1/cluster/config":
        resources.call("PUT", "/cluster/config", settings)
    if response.status_code == 200 and case.operation.label == "PUT /api/v1/access":
        resources.call("PUT", "/access", {"mode": "on"})


@schemathesis.hook
def filter_failure(_: HookContext, failure: Failure, case: Case[Any], response: Response) -> bool:
    reason = expected.reason(failure, case, response)
    if reason:
        expected_counts[reason] += 1
    return reason is None


@schemathesis.serializer("application/x-ndjson")
def one_line(_: object, value: object) -> bytes:
    return json.dumps(value).encode() + b"\n"


@atexit.register
def report() -> None:
    print("\nExpected responses that the checks would count as failures (tests/contract/expected.py):")
    for reason, count in expected_counts.most_common():
        print(f"{count:6}  {reason}")


def improve(case: Case[Any]) -> None:
    """A generated id is unknown, a cursor invalid, and an idempotency key used. Each would end the request early."""
    if is_valid(case, "QUERY"):
        case.query.pop("cursor", None)
    if is_valid(case, "HEADER") and "Idempotency-Key" in case.headers:
        case.headers["Idempotency-Key"] = str(uuid.uuid4())
    # The stateful phase takes its ids from earlier responses.
    if is_valid(case, "PATH") and case.path_parameters and not expected.is_stateful(case):
        operation = operations[case.operation.label]
        if operation.id not in real_paths:
            # With the short timeouts of this test, a stall could disconnect the workers that make the resources.
            resources.call("PUT", "/cluster/config", {"componentTimeout": "1m", "components": {"messageTimeout": "1m"}})
            real_paths[operation.id] = operation.example_path_parameters(resources.prepare(operation))
            resources.call("PUT", "/cluster/config", settings)
        case.path_parameters.update(real_paths[operation.id])


def is_valid(case: Case[Any], part: str) -> bool:
    """Whether this part of the request is meant to match the schema."""
    parts = case.meta.components.items() if case.meta else ()
    return not any(location.name == part and info.mode.is_negative for location, info in parts)


def shorten_waits(case: Case[Any]) -> None:
    for values, name in ((case.query, "timeout"), (case.query, "wait"), (case.headers, "Orc-Min-Index")):
        if re.fullmatch(r"\s*\+?[0-9]+\s*", str(values.get(name))) and 1 < int(values[name]) < 2**64:
            values[name] = type(values[name])(1)
    if case.path.endswith("/wait"):
        case.query.setdefault("timeout", 1)
    if case.path.endswith("/claims") and isinstance(case.body, dict) and "wait" in case.body:
        wait = case.body["wait"]
        is_long_number = isinstance(wait, int | float) and 1 < wait < 2**64
        if is_long_number or (isinstance(wait, str) and is_valid(case, "BODY")):
            case.body["wait"] = 1


def keep_local(body: object) -> None:
    """The node would contact a generated address, so it gets a folder of the test or its own address."""
    if not isinstance(body, dict):
        return
    if isinstance(body.get("url"), str):
        body["url"] = resources.new_repository()
    for name in ("apiUrl", "hookBase", "notify"):
        if isinstance(body.get(name), str):
            body[name] = os.environ["ORC_ADDR"]
    keep_local(body.get("settings"))


def end_stream(response: requests.Response, **_: object) -> None:
    """An event stream is endless, so only its first piece is read."""
    if response.headers.get("Content-Type", "").startswith("text/event-stream"):
        first = next(response.iter_content(None), b"")
        response.close()
        headers = {name: value for name, value in response.headers.items() if name.lower() != "transfer-encoding"}
        response.raw = urllib3.HTTPResponse(io.BytesIO(first), headers, preload_content=False)
