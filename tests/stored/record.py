#!/usr/bin/env python3
"""Records a format version: ORC_BIN=path record.py FOLDER

Fills a new node with ended and unfinished work, and saves its data folder, a backup and its answers in FOLDER.
"""

import hmac
import json
import os
import shutil
import subprocess
import sys
import tarfile
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))

from nodes import Cluster
from processes import temporary_processes, until

Steps = list[dict[str, Any]]

ECHO = {"id": "a", "action": "echo", "with": {"v": 7}}
FAIL = {"id": "b", "run": "echo reason=tests >> $ORC_OUTPUT; exit 3", "retry": {"limit": 1}}
USE_SECRET = {"id": "c", "run": 'test "${#S}" = 19', "env": {"S": "${{ secrets.STORED }}"}}
STORED_WORKFLOWS: dict[str, Steps] = {"child": [ECHO], "broken": [ECHO, FAIL]}
ENDED_RUNS: dict[str, Steps] = {
    "gate": [{"id": "gate", "condition": "1 > 2"}, ECHO],
    "each": [{**ECHO, "foreach": {"items": [1, 2, 3]}, "if": "item != 2"}],
    "undo": [{**ECHO, "compensate": {"run": "echo undone"}}, FAIL],
    "script": [{"id": "a", "run": "echo version=3.10 >> $ORC_OUTPUT"}],
    "snapshot": [FAIL, {"id": "save", "if": "failure()", "state": {"snapshot": True}}],
    "parent": [{"id": "call", "workflow": "child"}],
    "retried": [{"id": "call", "workflow": "broken"}],
    "files": [
        {"id": "a", "run": "echo 1 > f", "workspace": True, "artifacts": {"f": "f"}},
        {"id": "b", "run": "cat f", "files": ["a.f"], "cache": {"key": "k", "paths": ["f"]}},
    ],
    "flow": [
        {**ECHO, "repeat": {"max": 2}, "rateLimit": {"limit": 9, "per": "1h"}},
        {"parallel": [{"delay": "1h"}, {"delay": "1ms"}], "join": "first"},
        {"steps": [{"stop": {"as": "completed"}}, FAIL]},
    ],
}
# `tests/tests/nodes/stored.rs` looks these runs up by their names.
LIVE_RUNS: dict[str, Steps] = {
    "approval": [{"id": "ok", "approval": {"prompt": "go?"}}, ECHO, USE_SECRET],
    "second person": [{"id": "ok", "approval": {"prompt": "go?", "selfApproval": False}}],
    "subject": [{"id": "ok", "approval": {"prompt": "go?", "subject": {"version": 3}}}],
    "signal": [{"id": "go", "wait": {"signal": "go"}}, {**FAIL, "manual": True}, ECHO],
    "delay": [{"id": "later", "delay": "24h"}],
    "no worker": [{"steps": [{"id": "train", "action": "train_on_gpu", "fairness": {"key": "ml"}}], "retry": 2}],
}
REPO = "/repos/shop"
# The repository no longer exists when the test completes this run.
DEPLOYMENT = {"name": "CI", "checkout": False, "steps": [{**USE_SECRET, "environment": "live"}]}
REPAIR = {"name": "Repair", "checkout": False, "triggers": {"failure": {"file": ".orc/ci.yaml"}}, "steps": [ECHO]}
GIT_INIT = "git init -q && git -c user.name=Ann -c user.email=ann@example.test commit --allow-empty --message=Start"
# The test runs the last step on another disk, so it needs the agent's checkpoint.
CHANGE: Steps = [
    {"id": "init", "run": GIT_INIT},
    {"id": "code", "agent": {"provider": "editor", "prompt": "Edit", "change": True, "check": "test -s notes"}},
    {"id": "ok", "approval": {"prompt": "merge?", "subject": "${{ steps.code.outputs.change }}"}},
    {"id": "read", "run": "grep Edit notes"},
]
# The label stands for a checkout. The test runs the last step on another disk, so it needs the job's seal.
JOB: Steps = [
    {"id": "build", "run": f"{GIT_INIT} && touch built", "labels": {"orc.checkout": "1"}},
    {"id": "ok", "approval": {"prompt": "publish?"}},
    {"id": "publish", "run": "rm built", "effects": True, "retry": {"maxLost": 1}},
]
BUDGET = {"run": "${{ 1 }}", "workflow": 10, "per": "30d", "onExceeded": "ask"}
HOOK = "/hooks/ticket/closed"
# A node stores the lines that it has received within this time.
LOG_BUNDLE_SECONDS = 15
PATHS = [
    "/state/keys",
    "/state/keys/config.workers/versions",
    "/state/snapshots",
    "/workflows",
    "/workflows/child",
    "/workflows/broken/versions/1",
    "/schedules",
    "/workflows/retired/versions",
    REPO,
    f"{REPO}/environments",
    f"{REPO}/deliveries",
    "/tasks/dead",
    "/components/processor",
    "/cluster/config",
    "/approvals",
    "/budgets",
    f"{HOOK}/deliveries",
    "/secrets",
    "/access/tokens",
    "/access/grants",
    "/access/log?limit=20",
]

cluster: Cluster


def main(folder: Path) -> None:
    global cluster
    folder.mkdir()
    with temporary_processes() as processes, Cluster(processes, access=True, key_file=False) as cluster:
        store_access()
        store_state_and_workflows()
        actions = ["--allow=echo,run", "--agent=editor=tee notes"]
        cluster.start_worker("worker", *actions, "--workspaces", processes.data("work"))
        ended = [*finish_work(), cancel_by_hook(), *continue_item()]
        started = {"change": start("change", CHANGE, workspace=True), "question": park_at_budget()}
        started["function"], journal = park_function()
        started["batch"], absent = signal_by_key(), leave_deployment()
        started["sealed job"] = start("job", JOB, workspace=True)
        await_approval("job")
        approval = await_approval("change")
        processes.stop(["worker"], within=60)
        call("POST", f"/approvals/{approval['id']}/approve", {"digest": approval["digest"]})
        time.sleep(LOG_BUNDLE_SECONDS)
        started |= start_deployment(processes.data("shop"))
        store_teams()
        moves = "/events?types=workflow.workspaceMoved"
        until("the workspace leaves its disk", lambda: call("GET", moves)["items"], within=120)
        until("the worker is absent", lambda: call("GET", "/events?types=task.workerAbsent")["items"], within=120)
        recorded = leave_work_and_read([*ended, journal, leave_claim()], started) | {"absent": absent}
        cluster.orc("cluster", "backup", folder / "backup")
        cluster.nodes[0].stop()
        (cluster.folder / "token").write_text(str(cluster.admin_token))
        with tarfile.open(folder / "data.tar.gz", "w:gz") as archive:
            archive.add(cluster.nodes[0].data, "data")
            archive.add(cluster.folder / "token", "token")
    (folder / "answers.json").write_text(json.dumps(recorded, indent=1) + "\n")


def store_access() -> None:
    limited = {"name": "ci", "roles": ["developer"], "workflows": ["deploy.*"], "keys": ["ci.**"]}
    call("POST", "/access/tokens", limited)
    call("DELETE", f"/access/tokens/{call('POST', '/access/tokens', limited)['id']}")
    call("POST", "/access/invites", {})
    call("PUT", "/secrets/STORED", {"value": "nineteen characters"})
    call("PUT", "/secrets/LIMITED", {"value": "for one workflow", "workflows": ["child"]})


def store_state_and_workflows() -> None:
    for workers in (10, 15):
        call("PUT", "/state/keys/config.workers", {"value": workers})
    call("PUT", "/state/keys/deep.value", {"value": {"text": "Grüße, 世界", "big": 2**53 + 1}})
    call("POST", "/state/snapshots", {})
    call("PUT", "/components/processor", {"capabilities": ["validate"]})
    for name, steps in STORED_WORKFLOWS.items():
        call("POST", "/workflows", {"name": name, "labels": {"team": "ml"}, "steps": steps})
    for steps in STORED_WORKFLOWS.values():
        call("PUT", "/workflows/retired", {"name": "retired", "steps": steps})
    cluster.orc("workflow", "retire", "retired", "1", "--yes")
    call("PUT", "/schedules/yearly", {"workflow": "child", "cron": "0 3 1 7 *", "timezone": "Europe/Berlin"})


def finish_work() -> list[str]:
    """Lets runs and a task end, and returns their paths."""

    def ended(path: str) -> str:
        call("GET", f"{path}/wait?timeout=20000")
        return path

    runs = {name: ended(f"/runs/{start(name, steps)}") for name, steps in ENDED_RUNS.items()}
    retry = call("POST", f"{runs['retried']}/retry", {})["runId"]
    dead = schedule("dead", "run", payload={"script": "exit 9"}, retry={"limit": 1})
    lists = [f"/runs/{retry}/children", f"{runs['files']}/artifacts"]
    return [*runs.values(), ended(f"/runs/{retry}"), *lists, ended(f"/tasks/{dead}")]


def cancel_by_hook() -> str:
    """Returns the path of a run that a hook has cancelled."""
    triggers = {"webhook": [{"id": "closed", "secret": "STORED", "cancel": True}]}
    definition = {"name": "ticket", "triggers": triggers, "concurrency": {"group": "g"}, "steps": [{"delay": "1m"}]}
    call("POST", "/workflows", definition)
    path = f"/runs/{call('POST', '/runs', {'workflow': 'ticket'})['runId']}"
    signature = hmac.digest(b"nineteen characters", b"{}", "sha256").hex()
    cluster.nodes[0].request("POST", f"/api/v1{HOOK}", {}, {"X-Hub-Signature-256": f"sha256={signature}"})
    until("the hook cancels the run", lambda: call("GET", path)["status"] == "cancelled")
    return path


def park_at_budget() -> str:
    """Acts as an agent's worker. Returns a run with a cost, a conversation, an answer and an open question."""
    call("PUT", "/components/asker", {"capabilities": ["ask"]})
    call("PUT", "/state/keys/orc.budget.workflow.question", {"value": {"spentUsd": 2}})
    run = start("question", [{"id": "work", "action": "ask"}], budget=BUDGET)
    [task] = until("the task is delivered", lambda: call("POST", "/components/asker/poll", {"wait": 1000})["tasks"])

    def send(route: str, **fields: object) -> Any:
        return call("POST", f"/tasks/{task['taskId']}/{route}", {"token": task["token"], **fields})

    of_run, of_workflow = send("spending", costUsd=1.25, model="small")["budgets"]
    call("POST", "/budgets/raise", {"key": of_workflow["key"], "byUsd": 5})
    asked = send("questions", question={"prompt": "which?"})
    call("POST", f"/approvals/{asked['approvalId']}/approve", {"comment": "this one"})
    send(f"checkpoints?token={task['token']}&name=dev")
    send("questions", question={"prompt": "more?", "kind": "budget", "budget": of_run["key"]})
    send("fail", error={"code": "TASK_PARKED", "message": "waits"})
    call("DELETE", "/components/asker")
    return run


def park_function() -> tuple[str, str]:
    """Acts as a function's worker. Returns a run that waits for the signal `go`, and the path of its journal."""
    call("PUT", "/components/coder", {"capabilities": ["function"]})
    step = {"id": "main", "action": "function", "with": "${{ inputs }}", "calls": {"echo": ECHO}}
    run = start("function", [step])
    [task] = until("the task is delivered", lambda: call("POST", "/components/coder/poll", {"wait": 1000})["tasks"])
    journal, token = f"/tasks/{task['taskId']}/journal", task["token"]
    entries = [
        {"key": "plan#0", "kind": "step", "state": "completed", "digest": "9f86", "value": ["Grüße"]},
        {"key": "mail#0", "kind": "step", "state": "failed", "error": {"code": "BOUNCED", "message": "no such user"}},
        {"key": "all#0/0/echo#0", "kind": "call", "state": "waiting", "name": "echo", "value": {}},
        {"key": "all#0/1/nap#0", "kind": "sleep", "state": "waiting", "duration": "24h"},
        {"key": "all#0/2/go#0", "kind": "signal", "state": "waiting", "name": "go"},
    ]
    call("POST", journal, {"token": token, "entries": entries})
    until("the call ends", lambda: call("GET", journal)["length"] == 6)
    report = {"token": token, "error": {"code": "TASK_PARKED", "message": "waits"}}
    call("POST", f"/tasks/{task['taskId']}/fail?wait=journal&seen=6", report)
    call("DELETE", "/components/coder")
    return run, journal


def continue_item() -> list[str]:
    """Retries an item whose function has begun a step with effects. Returns the paths of the retry and the journal."""

    def attempt() -> tuple[str, int]:
        [task] = until("the task is delivered", lambda: call("POST", "/components/payer/poll", {"wait": 1000})["tasks"])
        return f"/tasks/{task['taskId']}", task["token"]

    call("PUT", "/components/payer", {"capabilities": ["pay"]})
    run = start("items", [{"foreach": {"items": "['a']"}, "steps": [{"action": "pay"}]}])
    task, token = attempt()
    entry = {"key": "charge#0", "kind": "step", "state": "started"}
    call("POST", f"{task}/journal", {"token": token, "entries": [entry]})
    call("POST", f"{task}/fail", {"token": token, "error": {"code": "BUG", "message": "stops", "retryable": False}})
    call("GET", f"/runs/{run}/wait?timeout=20000")
    retry = call("POST", f"/runs/{run}/retry", {})["runId"]
    task, token = attempt()
    call("POST", f"{task}/complete", {"token": token, "output": 1})
    call("GET", f"/runs/{retry}/wait?timeout=20000")
    call("DELETE", "/components/payer")
    return [f"/runs/{retry}", f"/runs/{retry}/children", f"{task}/journal"]


def signal_by_key() -> str:
    """Returns a run that has taken one signal, and keeps another one until it gets the signal `go`."""
    steps = [{"id": f"wait{place}", "wait": {"signal": name}} for place, name in enumerate(("item", "go", "item"))]
    run = {"definition": {"name": "batch", "steps": steps}, "dedupe": "shop"}
    [run_id] = {call("POST", "/signals/item", {"run": run, "data": item})["runId"] for item in (1, 2)}
    return str(run_id)


def leave_deployment() -> str:
    """Acts as a worker that is unfit once, and then stops reporting during a step with effects. Returns the run."""
    call("PUT", "/components/deployer", {"capabilities": ["deploy"]})
    run = start("absent", [{"id": "deploy", "action": "deploy", "effects": True}], concurrency={"group": "live"})

    def take() -> Any:
        return until("a delivery", lambda: call("POST", "/components/deployer/poll", {"wait": 1000})["tasks"])[0]

    task = take()
    report = {"token": task["token"], "error": {"code": "NO_TOOL", "message": "not installed"}}
    call("POST", f"/tasks/{task['taskId']}/fail?unfit=beforeStart", report)
    take()
    return run


def leave_claim() -> str:
    """Acts as a pool whose worker finds no room. Returns the path of its claim."""
    call("PUT", "/components/pool", {"capabilities": ["pod"], "labels": {"orc.pool": "true"}})
    call("POST", "/components/pool/poll", {"wait": 0})
    # A claim keeps the time to live that this setting gives it, and must outlast the test.
    call("PUT", "/cluster/config", {"components": {"disconnectGrace": "1m"}})
    schedule("claimed", "pod")
    [claim] = until("a claim", lambda: call("POST", "/components/pool/claims", {"wait": 1000})["items"])
    call("PUT", "/cluster/config", {"components": {"disconnectGrace": "5s"}})
    faults = {"service-1": {"kind": "exited", "message": "exit code 1", "exits": 2}}
    report = {"state": "live", "message": "no machine has room", "faults": faults}
    call("POST", "/components/pool/claims", {"reports": {claim["id"]: report}})
    return f"/components/{claim['id']}/claim"


def start_deployment(clone: Path) -> dict[str, str]:
    """Connects a repository. Returns the runs of its commit, and the child run that waits for an approval."""
    (clone / ".orc").mkdir(parents=True)
    (clone / ".orc/ci.yaml").write_text(json.dumps(DEPLOYMENT))
    (clone / ".orc/repair.yaml").write_text(json.dumps(REPAIR))
    for arguments in (["init", "--initial-branch=main"], ["add", "."], ["commit", "--message=Deploy"]):
        author = ["-c", "user.name=Ann", "-c", "user.email=ann@example.test"]
        subprocess.run(["git", *author, *arguments], cwd=clone, check=True, capture_output=True)
    cluster.orc("repo", "add", clone, "--name=shop", "--poll=5s", "--tags=v*", "--grant-state=ci.**")
    # The first run fails, because its environment does not exist yet.
    [repair] = until("its failure starts a run", lambda: call("GET", "/runs?repo=shop")["items"][:-1])
    call("PUT", f"{REPO}/environments/live", {"branches": ["main"], "approvers": [call("GET", "/access/me")["name"]]})
    call("PUT", "/secrets/shop:STORED", {"value": "for all branches", "branches": True})
    call("PUT", "/secrets/shop:live:STORED", {"value": "nineteen characters"})
    [run] = call("POST", f"{REPO}/runs", {"file": ".orc/ci.yaml"})["runs"]
    deployment = await_approval("shop/.orc/ci.yaml")["runId"]
    # The node reports a missing repository once. In the test, that report would change the deliveries.
    shutil.rmtree(clone)
    until("a poll fails", lambda: call("GET", REPO)["lastDelivery"]["result"] == "failed")
    # The test cannot complete this run, because a deployment needs the history of its repository.
    return {"unchecked commit": run, "repair": repair["id"], "deployment": deployment}


def store_teams() -> None:
    call("POST", "/access/tokens", {"name": "web", "roles": ["developer"], "repos": ["sh*"]})
    call("POST", "/access/tokens", {"name": "prod", "roles": ["worker"]})
    cluster.orc("repo", "set", "shop", "--public", "--max-running-tasks=8", "--fork-timeout=1h")
    cluster.orc("identity", "enable", "--issuer=https://id.example.test")
    cluster.orc("repo", "env", "set", "shop", "cloud", "--workers=prod", "--audience=cloud.example.test")
    with HTTPServer(("127.0.0.1", 0), Provider) as provider:
        Thread(target=provider.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{provider.server_port}"
        call("PUT", "/access/sign-in", {"url": url, "kind": "oidc", "clientId": "orc", "clientSecret": "for this test"})
        provider.shutdown()
    cluster.orc("access", "grant", "user:ann", "--account=1", "--role=viewer", "--repos=shop")


class Provider(BaseHTTPRequestHandler):
    """Serves only the discovery document of OpenID Connect."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path.startswith("/.well-known/") else 404)
        self.end_headers()
        fields = ("issuer", "authorization_endpoint", "token_endpoint")
        self.wfile.write(json.dumps(dict.fromkeys(fields, f"http://{self.headers['host']}")).encode())


def leave_work_and_read(ended: list[str], started: dict[str, str]) -> dict[str, Any]:
    """Starts work that cannot end yet, and returns the content of `answers.json`."""
    alive = started | {name: start(name, steps) for name, steps in LIVE_RUNS.items()}
    waits = schedule("waits", "train_on_gpu")
    tasks = {"waits": waits, "blocked": schedule("blocked", "echo", dependencies=[waits])}
    live = [f"/runs/{run}" for run in alive.values()] + [f"/tasks/{task}" for task in tasks.values()]
    answers = {path: [200, call("GET", path)] for path in PATHS + ended + live}
    made_at = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime())
    return {"madeAt": made_at, "alive": alive, "tasks": tasks, "answers": answers}


def start(name: str, steps: Steps, **fields: object) -> str:
    definition: dict[str, Any] = {"name": name, "title": f"Run of {name}", "vars": {"stage": "test"}, "steps": steps}
    definition |= {"secrets": ["STORED"], "permissions": {"state": ["ci.**"]}, **fields}
    return str(call("POST", "/runs", {"definition": definition})["runId"])


def await_approval(workflow: str) -> Any:
    def asking() -> list[Any]:
        return [item for item in call("GET", "/approvals")["items"] if item["workflow"] == workflow]

    return until(f"{workflow} asks for an approval", asking)[0]


def schedule(name: str, action: str, **fields: object) -> str:
    return str(call("POST", "/tasks", {"name": name, "action": action, **fields})["taskId"])


def call(method: str, path: str, body: object = None) -> Any:
    return cluster.call(method, path, body)


if __name__ == "__main__":
    if len(sys.argv) != 2 or "ORC_BIN" not in os.environ:
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
