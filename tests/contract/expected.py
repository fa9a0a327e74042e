"""The correct responses that Schemathesis reports as failures, because JSON Schema cannot state their rules.

A response that is listed here must still have a documented status, code and body.
"""

import re
from typing import Any

from schemathesis import Case, Response
from schemathesis.core.failures import AcceptedNegativeData, Failure, ServerError
from schemathesis.openapi.checks import RejectedPositiveData

# Patterns for the `detail` of a 400 whose request matches the schema.
BAD_REQUESTS = {
    "a cursor must come from an earlier response": r"`(cursor|from|before)` (is not|belongs)|Last-Event-ID must be",
    "a filter has its own syntax": r"no status|no field|`label` is|has more than|is not a pattern",
    "a schedule has a plain name or that of a repository": r"is not a schedule.s name|can only be read, paused",
    "a text must be a time or a duration": r"(?s)is `(?!\d{4}-\d\d-\d\dT).*neither a time nor",
    "two parameters exclude each other": r"not both|both say where|`(tail|before)` excludes|`to` is older",
    "a name must fit the resource, or a length in bytes": r"the run has no step|(at most|1 to) \d+ bytes",
    "a version must fit into 64 bits": r"If-Match must be one version .* `\"?[0-9]{20}",
    "a node's number must fit into 64 bits": r"^`(node-)?[0-9]{20,}` is not a node",
    "a filter has a limited set of values": r"^there is no (`startedBy` value|trigger) |^`label` is given more than",
    "a path must fit the run": r"` (is not a block, or has not begun|has not begun round \d|has no item \d)",
    "a header is ASCII": r"^the header [\w-]+ is not ASCII$",
}
UNREADABLE_DURATION = "^the duration is too long|^expected milliseconds or|or a duration from now: "
SCHEDULES = "POST /schedules|PUT /schedules/{id}"
DEAD_LETTERS = "POST /(tasks|messages)/dead/(drop|requeue)"
WORKFLOWS = "POST /workflows|PUT /workflows/{name}"
STARTS = "POST /runs|POST /signals/{name}"
RERUN = "POST /runs/{id}/rerun"
VARIABLES = "POST /runs/{id}/vars|POST /tasks/{id}/complete"
KEY_WRITES = "(PUT|DELETE) /state/keys/{key}|POST /state/(txn|keys/.+/restore)"
# The rules behind a 422 whose request matches the schema: the rule, and patterns for its routes and its `detail`.
INVALID_BODIES = [
    ("a workflow has its own schema", f"{STARTS}|{WORKFLOWS}", r"^the workflow has \w+ mistake"),
    ("the path and the body must agree", "PUT /(workflows/{name}|schedules/{id})", "the path (says|names)"),
    ("a run has one workflow", STARTS, "^a run needs `definition`|not both$|^`version` goes with"),
    ("a name has its own syntax", STARTS, "` is not a workflow's name"),
    ("two names must not make one id", WORKFLOWS, "makes the same id$"),
    ("a key needs a concurrency group", STARTS, "has no `concurrency`"),
    ("a signal selects its run by a key", "POST /signals/{name}", "^the run needs a `dedupe` key"),
    ("only an absent worker's attempt is released", "POST /runs/{id}/release", "there is nothing to release"),
    ("a group must fit the workflow", f"{STARTS}|{RERUN}", "^the concurrency group: |has `scope: cluster`"),
    ("a call must fit its hook", "POST /hooks/.+", "^the hook's (filter|group) |^the key of `debounce`|^/inputs"),
    ("inputs must fit the workflow", f"{STARTS}|{RERUN}|{SCHEDULES}", "^/inputs"),
    ("a step must fit the run", "POST /runs/{id}/(rerun|retry)", "no step|inside a block|of an item"),
    ("a step must fit the run", RERUN, "there is no item|not a `foreach`$|^the `join` of step"),
    ("a variable must be declared", VARIABLES, "has no variable|at least one variable"),
    ("variables share a limit", VARIABLES, r"^the variables would have \d+ bytes"),
    ("a variable must be declared", "POST /tasks/{id}/complete", "can set variables"),
    ("only a manual step can be started", "POST /runs/{id}/steps/.+", "cannot be started"),
    ("data must fit the form", "POST /approvals/{id}/(approve|reject)", "does not fit the form"),
    ("a question needs an answer", "POST /approvals/{id}/approve", "needs a text as its answer"),
    ("an id has its own syntax", "POST /tasks/{id}/awaits", "must name a task or a run$"),
    ("only a step asks", "POST /tasks/{id}/questions", "only the task of a step"),
    ("an entry must fit its kind", "POST /tasks/{id}/journal", "the entry (is no valid|needs a key|has an unknown)|^a write (has at most|needs entries)"),
    ("the latest version stays usable", "POST /workflows/.+/retire", "can be retired"),
    ("an id has its own syntax", "POST /components/{id}/claims", "each key is the id of a claim|a `state` is"),
    ("a batch needs a filter", "POST /batches", "^an empty filter"),
    ("a budget must belong to the task", "POST /tasks/{id}/questions", "has no such budget"),
    ("a calendar has its own syntax", SCHEDULES, "is not a (cron pattern|time zone)|never occurs"),
    ("a new schedule needs an id", "POST /schedules", "needs an `id`"),
    ("dead letters are chosen in one way", DEAD_LETTERS, "exactly one of|^`ids` names 1 to"),
    ("an id has its own syntax", f"POST /tasks|{DEAD_LETTERS}", "` is not a (task|durable message|component)"),
    ("dependencies must fit", "POST /tasks", "which is not known|has the `ref`|wait for each other"),
    ("dependencies must fit", "POST /tasks", r"^it depends on \S+, which does not exist$"),
    ("an action has one limit", "PUT /actions/{action}/limit", "leave out `key`"),
    ("an operation's fields must agree", "POST /state/txn", "exactly one of|`set` needs|`delete` has|written twice"),
    ("conditions and writes share a limit", "POST /state/txn", "^a transaction has 1 to 1000 conditions and writes"),
    ("a deletion has no value", "(GET|POST) /state/.+", "is a delete, it has no value"),
    ("a budget's key is read-only", KEY_WRITES, "is a budget: run `orc budget raise"),
    ("limits must fit the roles", "POST /access/tokens", "cannot be limited|`starter` needs|^`actions` limits"),
    ("limits must fit the roles", "POST /access/grants/{name}", "^a grant (has|cannot)|cannot be limited"),
    ("a name has its own syntax", "POST /access/grants/{name}", "^a name is user:|is not a pattern"),
    ("each setting has its own range", "PUT /access/sign-in", "^a provider has at most"),
    ("a link has its own syntax", "POST /access/sign-in/(start|codes)", "^`returnTo` must|^the challenge must"),
    ("some names are reserved", "POST /access/tokens", "begins with a letter or digit|a node's local key"),
    ("some names are reserved", "POST /events", "looks like a built-in event"),
    ("a pattern has its own syntax", "POST /access/tokens|PUT /secrets/{name}", "is not a pattern|patterns of at most"),
    ("the fields of a secret depend on its name", "PUT /secrets/{name}", "applies only to"),
    ("a secret must fit into a variable", "PUT /secrets/{name}", "has a NUL byte"),
    ("an address has its own syntax", "PUT /identity", "^an issuer is"),
    ("an address must fit its host", "POST /repos", "--poll"),
    ("submodules need a host", "POST /repos|PATCH /repos/{repo}", "^a grant of submodules needs"),
    ("a fork needs a host", "PATCH /repos/{repo}", "^a plain git repository has no forks"),
    ("workflows need a host", "PUT /repos/{repo}/environments/{environment}", "^`after` needs the workflows"),
    ("an app needs a key and GitHub", "POST /repos(/{repo}/repair)?", "^an app needs its|^only GitHub has apps"),
    ("a manual run must fit its ref", "POST /repos/{repo}/runs", "^inputs belong to|its full id|not contain the"),
    ("a key belongs to a tracker", "(POST|PATCH) /repos(/{repo})?", "needs `tracker`$|^a tracker is|^Linear needs"),
    ("a plan belongs to a repository", "GET /agent-work", "^`plan` needs `repo`"),
    ("a fork's files stay unread", "GET /repos/{repo}/files", "not a pull request$"),
    ("the token must exist", "PUT /repos/{repo}/environments/{environment}", "no valid token with this name"),
    ("a release changes no setting", "PUT /repos/{repo}/environments/{environment}", "make two calls$"),
    ("a name has its own syntax", "POST /repos(/{repo}/runs)?", "cannot name a repository|^`file` must be"),
    ("each setting has its own range", "POST /repos|PATCH /repos/{repo}", "`poll`|is not a pattern|has at most"),
    ("each setting has its own range", "PUT /repos/{repo}/environments/{environment}", "of an environment has"),
    ("a pattern has its own syntax", "PUT /repos/{repo}/environments/{environment}", "is not a pattern"),
    ("an upload must match its hash", "POST /tasks/{id}/(artifacts|caches|checkpoints)", "has the SHA-256 hash"),
    ("only a step has files", "POST /tasks/{id}/(artifacts|(caches|checkpoints)(/find)?)", r"\bsteps?\b"),
    ("each setting has its own range", "PUT /cluster/config", r"^[\w.]+: |settings cannot be set$"),
    ("a duration has a range", "POST /access/(tokens|invites)", "^`ttl` must be between"),
    ("a duration has a range", "PUT /state/keys/{key}|POST /state/txn", "at most ten years"),
    ("a duration has a range", "POST /tasks|PUT /actions/{action}/limit", "must be more than 0|^the `per` of"),
    ("a duration has a range", SCHEDULES, "^catchUp must be at least"),
    (
        "a text has a length in bytes",
        "(POST|PUT) /(actions|approvals|batches|components|runs|schedules|secrets|signals|state/snapshots|tasks).*",
        r"(has|have) (at most|1 to) \d+ bytes",
    ),
]
# Plain messages, dry runs, and a mode that needs no change.
MAY_WRITE_NOTHING = ("/messages", "/broadcast", "/snapshots/{id}/restore", "/access")


def reason(failure: Failure, case: Case[Any], response: Response) -> str | None:
    """Says why the response is correct, or returns `None` for a real failure."""
    route = f"{case.method.upper()} {case.path.removeprefix('/api/v1')}"
    if isinstance(failure, RejectedPositiveData):
        if is_stateful(case) and response.status_code in (400, 422):
            return f"{response.status_code}: the stateful phase mixes values of responses, and no seed replays it"
        return reason_for_refusal(route, case.body, response)
    if isinstance(failure, AcceptedNegativeData):
        return reason_for_acceptance(failure, case)
    if isinstance(failure, ServerError) and (route, response.status_code) == ("POST /components/{id}/messages", 504):
        is_silent = response.json()["code"] == "COMPONENT_TIMEOUT"
        return "504: the component of the test does not reply to messages" if is_silent else None
    return None


def is_stateful(case: Case[Any]) -> bool:
    return case.meta is not None and case.meta.phase.name.name == "STATEFUL"


def reason_for_refusal(route: str, body: object, response: Response) -> str | None:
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
        case 422 if problem["code"] == "VALIDATION_FAILED":
            return reason_for_invalid_body(route, body, problem)
        case 426:
            return "426: Schemathesis opens no WebSocket"
    return None


def reason_for_invalid_body(route: str, body: object, problem: dict[str, Any]) -> str | None:
    number = re.match(r"invalid type: floating point `(.+?)`", problem["detail"])
    if number and float(number[1]) >= 2**53:
        return "422: an integer from 2^53 on must be written without a fraction or exponent"
    if re.search(UNREADABLE_DURATION, problem["detail"]) and re.search(r"\d{11,}[.\d]* *[mshd']", ascii(body)):
        return "422: a duration must fit into 64 bits"
    if route == RERUN and any(error["pointer"].startswith("/stepInput") for error in problem.get("errors", [])):
        return "422: a step's input must fit the step, and its expressions have their own syntax"
    for rule, routes, details in INVALID_BODIES:
        if re.fullmatch(routes, route) and re.search(details, problem["detail"]):
            return f"422: {rule}"
    return None


def reason_for_acceptance(failure: AcceptedNegativeData, case: Case[Any]) -> str | None:
    if "`Idempotency-Key` in header" in failure.message and case.path.endswith(MAY_WRITE_NOTHING):
        return "2xx: a call that writes nothing does not read its idempotency key"
    key = str(case.headers.get("Idempotency-Key", ""))
    if "`Idempotency-Key` in header" in failure.message and re.fullmatch(r"[\t -~]{1,255}", key):
        return "2xx: the idempotency key that was sent has only printable characters and tabs"
    if case.path.endswith("/claims") and "kind: Invalid enum value" in failure.message:
        return "2xx: the cluster passes each kind of fault on to the worker"
    if "in header - object with unexpected properties" in failure.message:
        return "2xx: unknown headers are ignored"
    return None
