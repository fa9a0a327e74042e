"""The requests and views of repositories."""

import json
from datetime import timedelta

from mock_http import answer

VERDICT = {"ref": "refs/heads/main", "sha": "f91c737", "status": "passed", "files": []}
REPO = {"name": "acme/shop", "defaultBranch": "main", "verdict": VERDICT}


def test_inputs_are_sent_as_texts(connect, mock):
    node = mock(answer({"id": "1", "result": "started", "runs": ["run_1"]}))
    inputs = {"version": "3.10", "quick": True, "list": [1], "absent": None}
    assert connect(node.url).repos.run("acme/shop", file=".orc/ci.yaml", inputs=inputs).runs == ["run_1"]
    [request] = node.requests
    assert request.target == "/api/v1/repos/acme%2Fshop/runs"
    texts = {"version": "3.10", "quick": "true", "list": "[1]"}
    assert json.loads(request.body) == {"file": ".orc/ci.yaml", "inputs": texts}


def test_each_method_calls_its_route_and_parses_nested_views(connect, mock):
    report, files = answer({"repo": REPO, "warnings": []}), answer({"items": [{"file": ".orc/ci.yaml"}]})
    node = mock(report, answer(REPO), files, answer({"items": [VERDICT]}), answer({"items": []}), report)
    repos = connect(node.url).repos
    assert repos.add("/srv/shop", name="shop", settings={"poll": "1m"}).repo.verdict.status == "passed"
    assert repos.set("shop", {"publicBadge": True}).schedules == []
    assert [file.inputs for file in repos.files("shop")] == [{}]
    assert [verdict.tested_sha for verdict in repos.verdicts("shop")] == [None]
    assert repos.deliveries("shop") == []
    assert repos.repair("shop").delivery is None
    assert repos.remove("shop").repo.default_branch == "main"
    assert [f"{request.method} {request.target.removeprefix('/api/v1')}" for request in node.requests] == [
        "POST /repos",
        "PATCH /repos/shop",
        "GET /repos/shop/files",
        "GET /repos/shop/verdicts?limit=200",
        "GET /repos/shop/deliveries",
        "POST /repos/shop/repair",
        "DELETE /repos/shop",
    ]


def test_a_failed_check_is_part_of_the_result(connect, mock):
    problem = {"name": "key", "status": "error", "message": "no key", "fix": "set one"}
    node = mock(answer({"status": "error", "checks": [problem]}))
    report = connect(node.url).repos.check("acme/shop", create_labels=True)
    assert (report.status, [check.fix for check in report.checks]) == ("error", ["set one"])
    [request] = node.requests
    assert (request.target, json.loads(request.body)) == ("/api/v1/repos/acme%2Fshop/check", {"createLabels": True})


def test_a_repository_says_which_schedules_are_paused_and_why_it_has_no_verdict(connect, mock):
    name = "acme/shop/.orc/ci.yaml:cron-1"
    schedules = [{"name": name, "paused": True}, {"next": "2030-01-01T03:00:00Z"}]
    verdict = {**VERDICT, "status": "none", "reason": "Push a commit."}
    node = mock(answer({**REPO, "verdict": verdict, "schedules": schedules}))
    repo = connect(node.url).repos.get("acme/shop")
    paused, active = repo.schedules
    assert (paused.name, paused.paused, paused.next) == (name, True, None)
    assert (active.paused, active.next.year) == (False, 2030)
    assert repo.verdict.reason == "Push a commit."


def test_the_work_of_agents_has_its_pull_requests_and_figures(connect, mock):
    work = {"name": "#7", "phase": "review", "actor": "reviewer", "pullRequests": [{"number": 8, "state": "open"}]}
    figures = {"total": {"costPerMergeUsd": 1.5}, "byModel": [{"name": "large"}]}
    node = mock(answer({"items": [work]}), answer(figures), answer({**REPO, "tracker": "linear:ENG"}))
    repos = connect(node.url).repos
    [listed] = repos.agent_work("acme/shop", plan=7, needs_person=True)
    assert (listed.actor, listed.pull_requests[0].number, listed.blockers) == ("reviewer", 8, [])
    totals = repos.agent_figures(since=timedelta(days=7))
    assert (totals.total.cost_per_merge_usd, totals.total.merge_rate, totals.by_model[0].name) == (1.5, None, "large")
    assert repos.set("acme/shop", {"tracker": "linear:ENG", "trackerKey": "key"}).tracker == "linear:ENG"
    assert [request.target.removeprefix("/api/v1") for request in node.requests[:2]] == [
        "/agent-work?repo=acme%2Fshop&plan=7&needsPerson=true&limit=200",
        "/agent-work/figures?since=604800000",
    ]
