"""An error reaches the caller with the node's own words, and a final error is not retried."""

import pytest

RUN_ID = "run_01a2af39571e73c6a2daadb2276d8142"

FINAL_ERRORS = [
    ("BAD_REQUEST", 400, "PUT", {"op": "set", "key": "a..b", "value": 1}),
    ("NOT_FOUND", 404, "POST", {"op": "start", "workflow": "missing", "inputs": {}}),
    ("NOT_FOUND", 404, "GET", {"op": "waitRun", "id": RUN_ID}),
    ("NOT_FOUND", 404, "POST", {"op": "send", "component": "missing", "type": "echo", "payload": None}),
    ("STATE_VERSION_CONFLICT", 412, "PUT", {"op": "set", "key": "missing", "value": 1, "ifVersion": 7}),
    ("PAYLOAD_TOO_LARGE", 413, "POST", {"op": "schedule", "name": "a", "action": "a", "payload": "x" * 300_000}),
    ("VALIDATION_FAILED", 422, "POST", {"op": "start", "workflow": {"name": "empty", "steps": []}, "inputs": {}}),
]


@pytest.mark.parametrize(
    ("code", "status", "method", "call"), FINAL_ERRORS, ids=[f"{row[3]['op']}-{row[0]}" for row in FINAL_ERRORS]
)
def test_a_final_error_has_its_code_and_is_not_retried(scenario, single, code, status, method, call):
    proxy = scenario.proxy(single.nodes[0])
    error = scenario.connect([proxy.url, proxy.url]).error_of(**call)
    assert (error["code"], error["status"], error["retryable"]) == (code, status, False)
    assert len([request for request in proxy.requests(method) if not request.target.endswith("/calls")]) == 1


def test_an_error_has_the_nodes_detail_hint_and_request_id(scenario, single):
    client = scenario.connect(single.urls)
    client.call("set", key=scenario.name, value=1)
    error = client.error_of("set", key=scenario.name, value=2, ifVersion=7)
    sent = single.nodes[0].request("PUT", f"/api/v1/state/keys/{scenario.name}", {"value": 2}, {"If-Match": '"7"'})
    assert (error["detail"], error["hint"]) == (sent.json()["detail"], sent.json()["hint"])
    assert error["requestId"].startswith("req_")
