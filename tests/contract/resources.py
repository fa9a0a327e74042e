"""Creates the runs, tasks and other resources that the example of an operation refers to.

The cluster has no real worker, so no script or HTTP step of a generated workflow is ever executed.
"""

import hashlib
import io
import itertools
import os
import ssl
import subprocess
import tarfile
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import httpx

import provider
from document import Json, Operation
from processes import PATIENCE, until

Variables = dict[str, str]

HOOK_SECRET = "the secret of the hook"
# The examples leave many runs, tasks and versions behind.
SETTINGS = {
    "cluster.maxConcurrentWorkflows": "100000",
    "cluster.maxConcurrentTasks": "100000",
    "cluster.state.maxVersions": "10000",
    "cluster.state.maxSnapshots": "1000",
    "cluster.components.maxDeliveries": "1",
}


def release(description: str) -> Json:
    """The workflow of the examples. Its steps wait in many different ways, so its runs show many fields."""
    return {
        "name": "Release",
        "description": description,
        "title": "Release ${{ inputs.version }}",
        "inputs": {"version": {"type": "string", "default": "1.0.0"}},
        "vars": {"channel": "stable"},
        "triggers": {"webhook": [{"id": "gitlab", "secret": "HOOK_SECRET"}]},
        "mode": "graph",
        "steps": [
            {"id": "build", "action": "build", "rateLimit": {"limit": 100, "per": "1s"}},
            {"id": "test", "action": "test", "foreach": {"items": "[1, 2]", "as": "shard"}},
            {"id": "checks", "steps": [{"id": "lint", "run": "true"}]},
            {"id": "tested", "wait": {"signal": "tested"}},
            {"id": "confirm", "approval": {"prompt": "Release it?", "timeout": "1h"}},
            {"id": "deploy", "action": "deploy", "manual": True},
        ],
        "finally": [{"id": "report", "emit": {"type": "release.ended"}}],
    }


def archive() -> bytes:
    """Each one differs, because equal files are stored once, under the id of the first."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as files:
        files.addfile(tarfile.TarInfo(f"empty-{os.urandom(8).hex()}.txt"))
    return buffer.getvalue()


class Resources:
    def __init__(self, url: str, token: str, ca: str) -> None:
        self.token = token
        self.provider_url = provider.start()
        self._numbers = itertools.count()
        self._folder = tempfile.TemporaryDirectory()
        self._http = httpx.Client(
            base_url=f"{url}/api/v1",
            headers={"Authorization": f"Bearer {token}"},
            verify=ssl.create_default_context(cafile=ca),
            timeout=PATIENCE,
            trust_env=False,
        )

    def prepare(self, operation: Operation) -> Variables:
        """Returns the values of the example's shell variables. Each id stands for a new resource."""
        self._restore_named_resources()
        makers: dict[str, Callable[[], Variables]] = {
            "APPROVAL": self._live_run,
            "ARTIFACT": self._stored_files,
            "BATCH": self._batch,
            "BUDGET": self._budget,
            "CACHE": self._stored_files,
            "CALLBACK_QUERY": self._begun_sign_in,
            "CHALLENGE": self._sign_in,
            "CHECKOUT_TASK": self._attempt_of_repository,
            "CLAIM": self._claim,
            "DEAD_TASK": self._dead_task,
            "DELIVERY_TOKEN": self._durable_message,
            "ENDED_RUN": self._ended_run,
            "FENCING_TOKEN": self._attempt,
            "LOGIN_CODE": self._sign_in,
            "MESSAGE": self._durable_message,
            "PERSON": self._provider,
            "PROVIDER_URL": self._provider,
            "QUESTION": self._question,
            "REPO": self._connected_repository,
            "REPO_URL": lambda: {"REPO_URL": self.new_repository()},
            "RUN": self._live_run,
            "RUNNING_TASK": self._attempt,
            "SNAPSHOT": lambda: {"SNAPSHOT": self.call("POST", "/state/snapshots")["id"]},
            "TASK": lambda: {"TASK": self.call("POST", "/tasks", {"name": "Wait", "action": "never"})["taskId"]},
            "TOKEN_ID": self._token,
        }
        variables = {"ORC_TOKEN": self.token, "HOOK_SECRET": HOOK_SECRET}
        for name in sorted(operation.example_variables):
            if name not in variables:
                variables |= makers[name]()
        if operation.id in ("getSignIn", "removeSignIn", "startSignIn"):
            self._provider()
        if operation.id in ("getDiscoveryDocument", "getPublicKeys", "rotateSigningKey"):
            self.call("PUT", "/identity", {"issuer": "https://id.example.test"})
        if operation.id == "resumeRun":
            self.call("POST", f"/runs/{variables['RUN']}/pause")
        if operation.id == "releaseRun":
            variables["RUN"] = self._run_with_silent_worker()
        if operation.id == "sendComponentHeartbeat":
            self.call("POST", "/components/trainer/poll", {"wait": 0})
        return variables

    def call(self, method: str, path: str, body: object = None, *, content: bytes | None = None) -> Any:
        response = self._http.request(method, path, json=body, content=content)
        if response.is_error:
            raise RuntimeError(f"{method} {path} failed with {response.status_code}: {response.text}")
        return response.json() if response.content else None

    def new_repository(self, step: str = "run: make") -> str:
        """Returns the path of a local git repository with one workflow file."""
        folder = Path(self._folder.name) / f"shop-{next(self._numbers)}"
        (folder / ".orc").mkdir(parents=True)
        (folder / ".orc/ci.yaml").write_text(f"{{name: CI, steps: [{{id: test, {step}}}]}}", encoding="utf-8")
        git = ["git", "-c", "user.name=Ann", "-c", "user.email=ann@example.test"]
        environment = {"PATH": os.environ["PATH"]}
        for command in (["init", "-q", "--initial-branch=main"], ["add", "."], ["commit", "-q", "-m", "Start"]):
            subprocess.run(git + command, cwd=folder, env=environment, timeout=PATIENCE, check=True)
        return str(folder)

    def _connected_repository(self) -> Variables:
        name = f"shop-{next(self._numbers)}"
        settings = {"poll": "1d", "publicBadge": True}
        self.call("POST", "/repos", {"url": self.new_repository(), "name": name, "settings": settings})
        self.call("PUT", f"/repos/{name}/environments/production", {})
        return {"REPO": name}

    def _restore_named_resources(self) -> None:
        """An earlier operation may have changed or deleted them."""
        for name, value in (("HOOK_SECRET", HOOK_SECRET), ("DEPLOY_TOKEN", "the secret of the deployment")):
            self.call("PUT", f"/secrets/{name}", {"value": value, "workflows": []})
        for version in ("first", "second"):
            self.call("PUT", "/workflows/release", release(version))
            self.call("PUT", "/state/keys/app.version", {"value": version, "ttl": "1d"})
        self._http.post("/workflows/release/resume")
        self.call("PUT", "/schedules/nightly", {"workflow": "release", "cron": "0 3 1 1 *", "overlap": "allow"})
        self.call("PUT", "/components/trainer", {"capabilities": ["train_model"]})

    def _live_run(self) -> Variables:
        run = self.call("POST", "/runs", {"workflow": "release", "labels": {"team": "ml"}})["runId"]

        def approval() -> str | None:
            steps = {step["id"]: step for step in self.call("GET", f"/runs/{run}/steps")["items"]}
            return steps["confirm"].get("approvalId") if "items" in steps["test"] else None

        return {"RUN": run, "APPROVAL": until("the run to reach its approval", approval)}

    def _ended_run(self) -> Variables:
        run = self._live_run()["RUN"]
        self.call("POST", f"/runs/{run}/cancel")
        self.call("GET", f"/runs/{run}/wait")
        return {"ENDED_RUN": run}

    def _batch(self) -> Variables:
        batch = self.call("POST", "/batches", {"action": "cancel", "filter": {"workflow": "unknown"}})
        return {"BATCH": batch["id"]}

    def _token(self) -> Variables:
        token = {"name": "reader", "roles": ["viewer"], "keys": ["app.*"]}
        return {"TOKEN_ID": self.call("POST", "/access/tokens", token)["id"]}

    def _provider(self) -> Variables:
        self._http.delete("/access/sign-in")
        self.call("PUT", "/access/sign-in", {"url": self.provider_url, "clientId": "orc", "clientSecret": "a secret"})
        self.call("POST", "/access/grants/user:ann", {"roles": ["viewer"], "account": "1"})
        return {"PROVIDER_URL": self.provider_url, "PERSON": "user:ann"}

    def _begun_sign_in(self) -> Variables:
        self._provider()
        state = httpx.URL(self.call("POST", "/access/sign-in/start")["url"]).params["state"]
        return {"CALLBACK_QUERY": f"code=1&state={state}", "SIGN_IN_COOKIE": self._cookie("__Host-orc-sign-in")}

    def _sign_in(self) -> Variables:
        self.call("POST", "/access/sign-in/finish", {"query": self._begun_sign_in()["CALLBACK_QUERY"]})
        challenge = hashlib.sha256(b"verifier").hexdigest()
        request = self._http.build_request("POST", "/access/sign-in/codes", json={"challenge": challenge})
        del request.headers["Authorization"]
        return {
            "CHALLENGE": challenge,
            "LOGIN_CODE": self._http.send(request).json()["code"],
            "SESSION_COOKIE": self._cookie("__Host-orc"),
            "VERIFIER": "verifier",
        }

    def _cookie(self, name: str) -> str:
        return f"{name}={self._http.cookies[name]}"

    def _attempt(self) -> Variables:
        worker = self._new_worker()
        self.call("POST", "/runs", {"definition": {"name": "Build", "steps": [{"id": "build", "action": worker}]}})
        task = self._receive(worker, "tasks")
        return {"RUNNING_TASK": task["taskId"], "FENCING_TOKEN": str(task["token"])}

    def _run_with_silent_worker(self) -> str:
        """The worker does not answer the request to stop, so the end of its deployment is uncertain."""
        worker = self._new_worker()
        definition = {"name": "Deploy", "steps": [{"id": "deploy", "action": worker, "effects": True}]}
        run: str = self.call("POST", "/runs", {"definition": definition})["runId"]
        self._receive(worker, "tasks")
        self.call("POST", f"/runs/{run}/cancel")

        def is_absent() -> bool:
            step = self.call("GET", f"/runs/{run}/steps")["items"][0]
            return bool(step["waitingFor"] and step["waitingFor"]["reason"] == "worker")

        until("the worker to count as absent", is_absent)
        return run

    def _budget(self) -> Variables:
        worker = self._new_worker()
        definition = {"name": "Review", "budget": {"run": 5}, "steps": [{"id": "review", "action": worker}]}
        self.call("POST", "/runs", {"definition": definition})
        task = self._receive(worker, "tasks")
        spending = self.call("POST", f"/tasks/{task['taskId']}/spending", {"token": task["token"], "costUsd": 1})
        return {"BUDGET": spending["budgets"][0]["key"]}

    def _attempt_of_repository(self) -> Variables:
        worker = self._new_worker()
        url, settings = self.new_repository(f"action: {worker}"), {"poll": "1d", "grantActions": [worker]}
        self.call("POST", "/repos", {"url": url, "name": worker, "settings": settings})
        task = self._receive(worker, "tasks")
        return {"CHECKOUT_TASK": task["taskId"], "FENCING_TOKEN": str(task["token"])}

    def _stored_files(self) -> Variables:
        attempt = self._attempt()
        path, query = f"/tasks/{attempt['RUNNING_TASK']}", f"?token={attempt['FENCING_TOKEN']}&name=cargo-1"
        return {
            "ARTIFACT": self.call("POST", f"{path}/artifacts{query}", content=archive())["id"],
            "CACHE": self.call("POST", f"{path}/caches{query}", content=archive())["id"],
        }

    def _claim(self) -> Variables:
        pool = f"pool-{next(self._numbers)}"
        self.call("PUT", f"/components/{pool}", {"capabilities": [pool], "labels": {"orc.pool": "true"}})
        self.call("POST", f"/components/{pool}/poll", {"wait": 0})
        self.call("POST", "/tasks", {"name": "Build", "action": pool})
        claims = until("a claim", lambda: self.call("POST", f"/components/{pool}/claims", {"wait": 1000})["items"])
        return {"CLAIM": claims[0]["id"]}

    def _dead_task(self) -> Variables:
        worker = self._new_worker()
        self.call("POST", "/tasks", {"name": "Fail", "action": worker, "retry": {"limit": 1}})
        task = self._receive(worker, "tasks")
        path, token = f"/tasks/{task['taskId']}", task["token"]
        self.call("POST", f"{path}/logs?token={token}", content=b'{"text": "no data"}')
        self.call("POST", f"{path}/fail", {"token": token, "error": {"code": "NO_DATA", "message": "no data"}})
        return {"DEAD_TASK": task["taskId"]}

    def _durable_message(self) -> Variables:
        worker = self._new_worker()
        self.call("POST", f"/components/{worker}/messages", {"type": "reload", "durable": True})
        message = self._receive(worker, "durable")
        return {"MESSAGE": message["messageId"], "DELIVERY_TOKEN": str(message["token"])}

    def _question(self) -> Variables:
        worker = self._new_worker()

        def ask() -> None:
            with suppress(httpx.HTTPError):  # The cluster may stop before the reply.
                self._http.post(f"/components/{worker}/messages", json={"type": "ping"})

        threading.Thread(target=ask, daemon=True).start()
        return {"QUESTION": self._receive(worker, "messages")["messageId"]}

    def _new_worker(self) -> str:
        """Connects a component that offers one action, which has the component's name."""
        name = f"worker-{next(self._numbers)}"
        self.call("PUT", f"/components/{name}", {"capabilities": [name]})
        self.call("POST", f"/components/{name}/poll", {"wait": 0})
        return name

    def _receive(self, worker: str, kind: str) -> Json:
        path = f"/components/{worker}/poll"
        received: list[Json] = until(f"{kind} for {worker}", lambda: self.call("POST", path, {"wait": 1000})[kind])
        return received[0]
