"""The correct responses that Schemathesis reports as failures, because JSON Schema cannot state their rules.

A response that is listed here must still have a documented status, code and body.
"""

import re
from typing import Any

import jsonschema_rs
from schemathesis import Case, Response
from schemathesis.core.failures import AcceptedNegativeData, Failure, ServerError
from schemathesis.openapi.checks import RejectedPositiveData

# Patterns for the `detail` of a 400 whose request matches the schema.
BAD_REQUESTS = {
    "a cursor must come from an earlier response": r"`(cursor|from|before)` (is not|belongs)|Last-Event-ID must be",
    "a filter has its own syntax": r"no status|no field|`label` is|neither a time nor|has more than|is not a pattern",
    "two parameters exclude each other": r"not both|both say where|`(tail|before)` excludes|`to` is older",
    "a name must fit the resource, or a length in bytes": r"the run has no step|(at most|1 to) \d+ bytes",
    "a version must fit into 64 bits": r"If-Match must be one version .* `\"?[0-9]{20}",
    "a time must not be before 1970": r"expected a time like",
}
# Plain messages, dry runs, and a mode that needs no change.
MAY_WRITE_NOTHING = ("/messages", "/broadcast", "/snapshots/{id}/restore", "/access")


def reason(failure: Failure, case: Case[Any], response: Response) -> str | None:
    """Says why the response is correct, or returns `None` for a real failure."""
    if isinstance(failure, RejectedPositiveData):
        return reason_for_refusal(response)
    if isinstance(failure, AcceptedNegativeData):
        return reason_for_acceptance(failure, case)
    if isinstance(failure, ServerError) and response.status_code == 504:
        return "504: the component of the test does not reply to messages"
    return None


def reason_for_refusal(response: Response) -> str | None:
    problem = response.json()
    match response.status_code:
        case 400:
            rules = (rule for rule, pattern in BAD_REQUESTS.items() if re.search(pattern, problem["detail"]))
            return next((f"400: {rule}" for rule in rules), None)
        case 412:
            return "412: the resource has another version"
        case 416:
            return "416: the range is outside of the file"
        case 422 if problem["code"] == "IDEMPOTENCY_KEY_REUSED":
            return "422: the idempotency key was used before"
        case 422 if re.search(r"floating point `[-0-9.]+(\.0|e\+?\d+)`", problem["detail"]):
            return "422: an integer must be written without a fraction, unlike 5.0"
        case 422 if not is_type_error(problem["detail"]):
            return "422: the body has the right types, but breaks a rule of workflows, durations or related fields"
        case 426:
            return "426: Schemathesis opens no WebSocket"
    return None


def is_type_error(detail: str) -> bool:
    """These messages come from the JSON parser. They show that the schema and the Rust type disagree."""
    pattern = r"invalid (type|value|length)|(missing|duplicate) field|unknown variant|expected LOW|data did not match"
    return re.match(pattern, detail) is not None


def reason_for_acceptance(failure: AcceptedNegativeData, case: Case[Any]) -> str | None:
    if "`Idempotency-Key` in header" in failure.message and case.path.endswith(MAY_WRITE_NOTHING):
        return "2xx: a call that writes nothing does not read its idempotency key"
    key = str(case.headers.get("Idempotency-Key", ""))
    if "`Idempotency-Key` in header" in failure.message and re.fullmatch(r"[\t -~]{1,255}", key):
        return "2xx: the idempotency key that was sent has only printable characters and tabs"
    if "in header - object with unexpected properties" in failure.message:
        return "2xx: unknown headers are ignored"
    if "in body" in failure.message and has_only_lists_for_objects(case):
        return "2xx: a list in place of an object is read as the fields in order"
    return None


def has_only_lists_for_objects(case: Case[Any]) -> bool:
    """Whether the body is valid, except that it has lists where the schema has objects."""
    raw = case.operation.schema.raw_schema
    body = raw["paths"][case.path][case.method.lower()]["requestBody"]["content"][case.media_type]["schema"]
    schema = allow_lists({**body, "components": {"schemas": raw["components"]["schemas"]}})
    return jsonschema_rs.Draft202012Validator(schema).is_valid(case.body)


def allow_lists(schema: Any) -> Any:
    if isinstance(schema, list):
        return [allow_lists(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    changed = {key: allow_lists(value) for key, value in schema.items()}
    if schema.get("type") == "object" and "properties" in schema:
        changed |= {"type": ["object", "array"], "not": False}
    return changed
