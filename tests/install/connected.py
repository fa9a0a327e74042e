"""The folder `shop` as a connected repository on a real Gitea. Its deployments and its agent keep records in /srv."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shlex import quote
from typing import Any

from systems import Machine, execute, until

GITEA = os.environ.get("GITEA", "/opt/orc-gitea/bin/gitea")
SETTINGS = """
RUN_USER = git
[server]
HTTP_ADDR = {address}
ROOT_URL = http://{address}:3000/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[repository]
ENABLE_PUSH_CREATE_USER = true
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = 10.0.0.0/24
SKIP_TLS_VERIFY = true
[log]
LEVEL = Warn
[cron.update_checker]
ENABLED = false
"""
WORKER_OPTIONS = """
export ORC_WORKER_ALLOW=run,agent,repo ORC_ASK_GRACE_MS=1000
set -- --slots 4 --agent sh=sh --acp 'scripted=bash agent.sh'
"""


class Project:
    """Gitea and the clone are on `host`, where the command `orc` calls the cluster as an administrator."""

    def __init__(self, host: Machine, worker: Machine, orc: str) -> None:
        self.host, self.worker, self.orc = host, worker, orc
        self.commits: list[str] = []
        self.tokens: dict[str, str] = {}

    def connect(self, node_urls: list[str]) -> None:
        """Returns when the first commit is deployed."""
        login = self.host.run(f"{self.orc} token create shop --role worker --export 2>/dev/null")
        self.worker.write("/etc/orc/worker.env", f"{login}\nexport ORC_ADDR={','.join(node_urls)}{WORKER_OPTIONS}")
        self.worker.run("chown orc-worker /srv && systemctl enable --now orc-worker")

        self.tokens = start_gitea(self.host, "ann", "bob")
        token, address = self.tokens["ann"], f"{self.host.address}:3000/ann/shop"
        self.host.run("git init --initial-branch main shop")
        self.git(f"remote add origin http://ann:{token}@{address}")
        self.git("commit --allow-empty --message Start")
        self.git("push origin main")
        first = self.git("rev-parse HEAD")
        until("Gitea has handled the push", lambda: first in str(self.gitea("GET", "/activities/feeds")))
        options = f"--name shop --hook-base {node_urls[0]} --grant-actions agent,repo.land"
        self.host.run(f"export ORC_REPO_TOKEN={token}; {self.orc} repo add http://{address} {options}")
        self.call("repo env set shop production --branches main")
        self.host.run(f"{self.orc} secret set DEPLOY_TOKEN --repo shop --environment production <<< dummy-token")
        execute("docker", "cp", f"{Path(__file__).parent}/shop", f"{self.host.id}:/root")
        self.host.run("chown -R root shop")
        self.git("add .")
        self.push()
        self.check_deployments()

    @contextmanager
    def deploying(self) -> Iterator[None]:
        """One commit is being deployed throughout the block, and the next one waits behind it."""
        self.worker.run("touch /srv/hold")
        self.push()
        until("the deployment has begun", lambda: self.commits[-1] in self.records("deployed"))
        self.push()
        yield
        assert self.records("deployed") == self.commits[:-1]
        self.worker.run("rm /srv/hold")
        self.check_deployments()

    @contextmanager
    def agent_waiting(self) -> Iterator[None]:
        """An agent waits for a permission throughout the block, and then continues its conversation."""
        self.git("push origin main:task")
        [approval] = until("the agent asks", lambda: self.call("approval list")["items"])
        until("the agent is stopped", lambda: not self.worker.succeeds("grep -qsxz 'agent[.]sh' /proc/*/cmdline"))
        yield
        assert self.records("agent") == ["started"]
        self.call(f"approval approve {approval['id']}")
        [run] = self.runs("agent")
        self.watch(run)
        assert self.records("agent") == ["started", "continued"]

    @contextmanager
    def job_waiting(self) -> Iterator[None]:
        """A job waits for an approval throughout the block, and then publishes the file that it has built before."""
        self.git("push origin main:release")
        [run] = until("the release has a run", lambda: self.runs("release"))
        until("the job asks", lambda: run in str(self.call("approval list")["items"]))
        yield
        self.call(f"runs approve {run}")
        self.watch(run)
        [built] = self.records("built")
        assert self.records("published") == [built]

    @contextmanager
    def landing_waiting(self) -> Iterator[None]:
        """An agent's pull request waits for a review throughout the block, and then lands without a further round."""
        self.gitea("PUT", "/collaborators/bob", {"permission": "write"})
        label = self.gitea("POST", "/labels", {"name": "agent", "color": "#00aa00"})
        self.gitea("POST", "/issues", {"title": "Fix the prices", "labels": [label["id"]]})
        [pull] = until("the agent proposes its change", lambda: self.gitea("GET", "/pulls"))
        path, head = f"/pulls/{pull['number']}", pull["head"]["sha"]
        tested: set[str] = set()

        def is_merged() -> bool:
            """Also stands in for the team's CI, which passes each commit of the pull request."""
            now = self.gitea("GET", path)
            for commit in {now["head"]["sha"]} - tested:
                self.gitea("POST", f"/statuses/{commit}", {"context": "ci", "state": "success"})
                tested.add(commit)
            return bool(now["merged"])

        assert not is_merged()
        yield
        [pull] = self.gitea("GET", "/pulls?state=all")
        assert (pull["state"], pull["head"]["sha"]) == ("open", head)
        self.gitea("POST", f"{path}/reviews", {"event": "APPROVED", "commit_id": head}, account="bob")
        until("the pull request is merged", is_merged)
        [run] = self.runs("issue")
        self.watch(run)
        self.git("pull --ff-only origin main")
        assert (self.git("show HEAD:fix"), self.records("rounds")) == ("fixed", ["round"])
        self.expect_deployment()

    def push(self) -> None:
        self.git("commit --allow-empty --message Change")
        self.git("push origin main")
        self.expect_deployment()

    def expect_deployment(self) -> None:
        self.commits.append(self.git("rev-parse HEAD"))
        until("the commit has a run", lambda: len(self.runs("deploy")) >= len(self.commits))

    def check_deployments(self) -> None:
        """Each commit has one successful run, and was deployed once and in order."""
        runs = self.runs("deploy")
        for run in runs:
            self.watch(run)
        assert len(runs) == len(self.commits), runs
        assert self.records("deployed") == self.commits, f"{self.records('deployed')} instead of {self.commits}"

    def records(self, name: str) -> list[str]:
        return self.worker.run(f"cat /srv/{name}").split()

    def runs(self, file: str) -> list[str]:
        return [run["id"] for run in self.call("runs list --repo shop --all")["items"] if file in run["workflow"]]

    def watch(self, run: str) -> None:
        self.host.run(f"{self.orc} runs watch {run} --timeout 2m")

    def call(self, command: str) -> Any:
        return json.loads(self.host.run(f"{self.orc} {command} -o json"))

    def gitea(self, method: str, path: str, body: object = None, account: str = "ann") -> Any:
        """Calls the API of the repository. The clean system has no HTTP client."""
        text = "" if body is None else json.dumps(body)
        request = (
            f"{method} /api/v1/repos/ann/shop{path} HTTP/1.0\nAuthorization: token {self.tokens[account]}\n"
            f"Content-Type: application/json\nContent-Length: {len(text)}\n\n{text}"
        )
        answer = self.host.run(f"exec 3<>/dev/tcp/{self.host.address}/3000; printf %s {quote(request)} >&3; cat <&3")
        head, _, content = answer.partition("\n\n")
        assert head.split()[1].startswith("2"), answer
        return json.loads(content or "null")

    def git(self, command: str) -> str:
        return self.host.run(f"git -C shop -c user.name=Ann -c user.email=ann@example.test {command}").strip()


def start_gitea(machine: Machine, *accounts: str) -> dict[str, str]:
    """Returns a token for each of the accounts."""
    execute("docker", "cp", "--follow-link", GITEA, f"{machine.id}:/usr/local/bin/gitea")
    machine.run("useradd --create-home git && install -o git /dev/null /home/git/app.ini")
    machine.write("/home/git/app.ini", SETTINGS.format(address=machine.address))
    gitea = "runuser -u git -- env -C /home/git gitea --work-path /home/git --config /home/git/app.ini"
    machine.run(f"systemd-run --unit gitea {gitea} web")
    until("Gitea listens", lambda: machine.succeeds(f": < /dev/tcp/{machine.address}/3000"))
    tokens = {}
    for name in accounts:
        account = f"--username {name} --email {name}@example.test --random-password --must-change-password=false"
        machine.run(f"{gitea} admin user create --admin {account}")
        created = machine.run(f"{gitea} admin user generate-access-token --username {name} --scopes all --raw")
        tokens[name] = created.split()[-1]
    return tokens
