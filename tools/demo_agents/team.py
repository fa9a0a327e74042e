"""Plays the people on Gitea, and reports what the agents do. `dev` owns the repository, and `reviewer` approves."""

import time
from collections.abc import Callable

from gitea_server import Gitea
from nodes import Cluster
from processes import Failed

from .agent import Json
from .story import REQUIREMENT

REPOSITORY = "dev/scripted-shop"
API = f"/repos/{REPOSITORY}"
POLL_S = 0.5
# The longest time without news, unless the demo waits for the user.
SILENCE_S_MAX = 180
BAD_PHASES = ("stuck", "failed", "unmerged", "unchanged", "dropped", "stopped")


class Team:
    def __init__(self, cluster: Cluster, gitea: Gitea, say: Callable[[str], None], is_unattended: bool) -> None:
        self.cluster, self.gitea, self.say, self.is_unattended = cluster, gitea, say, is_unattended
        self.reported: set[tuple[str, str]] = set()
        self.news_at = time.monotonic()

    def land_requirement(self) -> None:
        """Returns when `orc` has closed the requirement, after the last merge."""
        [label] = [label["id"] for label in self.gitea.call("GET", f"{API}/labels") if label["name"] == "plan"]
        number = self.gitea.call("POST", f"{API}/issues", {**REQUIREMENT, "labels": [label]})["number"]
        self.report(f"dev opens #{number} with a requirement and the label `plan`")
        while self.gitea.call("GET", f"{API}/issues/{number}")["state"] == "open":
            if time.monotonic() - self.news_at > SILENCE_S_MAX:
                reasons = "".join(f"\n    {row['name']} {row['phase']}: {row['reason']}" for row in self.rows())
                raise Failed(f"nothing has happened for {SILENCE_S_MAX} s{reasons}")
            time.sleep(POLL_S)
            self.cluster.processes.check_alive()
            self.act()
        self.act()
        self.report(f"orc closes #{number}, because all its tasks have landed")

    def rows(self) -> list[Json]:
        rows = self.cluster.call("GET", f"/agent-work?repo={REPOSITORY}")["items"]
        return sorted(rows, key=lambda row: row["number"])

    def act(self) -> None:
        for row in self.rows():
            name, phase = row["name"], row["phase"]
            if phase in BAD_PHASES:
                raise Failed(f"{name} is {phase}: {row['reason']}")
            if phase == "working":
                self.report(f"{name}: an agent works in a sandbox on: {row['title']}")
            elif phase == "review" and row["tasks"]:
                self.approve_plan(row)
            elif phase == "asking":
                self.answer(row)
            elif phase == "landed" and not row["tasks"]:
                self.report(f"{name} is merged")
            if phase in ("working", "review", "landing"):
                for pull in row["pullRequests"]:
                    self.review(row, pull["number"])

    def approve_plan(self, row: Json) -> None:
        tasks = ", ".join(f"#{number}" for number in row["tasks"])
        if self.report(f"{row['name']} has a plan with the issues {tasks}: the reviewer comments `/orc approve`"):
            time.sleep(1)  # Gitea stores whole seconds, and an approval covers no change of its own second.
            self.gitea.call("POST", f"{API}/issues/{row['number']}/comments", {"body": "/orc approve"}, "reviewer")

    def review(self, row: Json, number: int) -> None:
        commit = self.gitea.call("GET", f"{API}/pulls/{number}")["head"]["sha"]
        tests = self.gitea.call("GET", f"{API}/commits/{commit}/status")
        pull = f"{row['name']}: pull request #{number}"
        if tests["state"] == "failure":
            self.report(f"{pull} is red, and goes back to the agent: {tests['statuses'][0]['description']}")
        is_ready = tests["state"] == "success" and row["phase"] == "review"
        if is_ready and self.report(f"{pull} has passed the tests, and the reviewer approves it", commit):
            review = {"event": "APPROVED", "commit_id": commit}
            self.gitea.call("POST", f"{API}/pulls/{number}/reviews", review, "reviewer")

    def answer(self, row: Json) -> None:
        for approval in self.cluster.call("GET", "/approvals")["items"]:
            asks = f"{row['name']}: the agent asks whether it may delete a file"
            if not self.is_unattended:
                self.report(f"{asks}\n\n  YOUR TURN: allow or deny that at {approval['url']}\n")
                self.news_at = time.monotonic()
            elif self.report(f"{asks}, and the demo allows it"):
                self.cluster.call("POST", f"/approvals/{approval['id']}/approve", {})

    def report(self, text: str, commit: str = "") -> bool:
        """Prints each piece of news once, and returns whether it was new."""
        if (text, commit) in self.reported:
            return False
        self.reported.add((text, commit))
        self.news_at = time.monotonic()
        self.say(text)
        return True
