"""The repositories that deploy, and the log that their scripts write outside the cluster."""

import json
import shutil
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from nodes import Cluster
from processes import PATIENCE, environment

SCRIPT_S_MAX = 25
TIMEOUT_S = 35
PUSH_INTERVAL_S = (3, 20)
# The most commits of a repository that wait for their deployment.
BACKLOG_MAX = 2


@dataclass
class Script:
    """One execution of deploy.sh."""

    target: str
    commit: str
    worker: str
    pid: int
    seconds: int  # as planned
    began: float
    ended: float | None = None
    signals: dict[str, float] = field(default_factory=dict)

    @property
    def remaining_s(self) -> float:
        return 0 if self.signals else self.began + self.seconds - time.time()

    @property
    def last_seen(self) -> float:
        return max(self.ended or self.began, self.began, *self.signals.values())

    def covers(self, moment: float) -> bool:
        return self.began <= moment <= self.last_seen

    def __str__(self) -> str:
        return f"{self.target} {self.commit[:8]} (pid {self.pid} on {self.worker}, begun at {clock(self.began)})"


def read_scripts(folder: Path) -> list[Script]:
    """Returns the scripts in the order in which they began."""
    log = folder / "scripts.log"
    scripts: list[Script] = []
    newest: dict[str, Script] = {}
    # The text after the last line break is still being written.
    for line in log.read_text().split("\n")[:-1] if log.exists() else []:
        what, target, commit, worker, pid, seconds, moment = line.split()
        if what == "begin":
            newest[pid] = Script(target, commit, worker, int(pid), int(seconds), float(moment))
            scripts.append(newest[pid])
        elif what == "end":
            newest[pid].ended = float(moment)
        elif pid in newest:
            newest[pid].signals[what] = float(moment)
    return sorted(scripts, key=lambda script: script.began)


class Repository:
    """A plain git repository. Each commit deploys itself to the target of the same name."""

    def __init__(self, folder: Path, number: int, seed: int) -> None:
        self.name = f"app-{number}"
        self.folder = folder / self.name
        self.target = folder / f"{self.name}.target"
        self.pushes: dict[str, float] = {}  # the time of each commit, oldest first
        self._random = Random(f"{seed} {self.name}")
        self._next_push = 0.0
        self._has_overlapping_runs = number % 2 == 0

    @property
    def head(self) -> str:
        return self._git("rev-parse", "main")

    def connect(self, cluster: Cluster) -> None:
        (self.folder / ".orc").mkdir(parents=True)
        self._git("init", "--quiet", "--initial-branch=main")
        self._git("commit", "--quiet", "--allow-empty", "--message=Begin")
        cluster.orc("repo", "add", self.folder, f"--name={self.name}", "--poll=5s")
        cluster.orc("repo", "env", "set", self.name, "production", "--branches=main")
        shutil.copy(Path(__file__).with_name("deploy.sh"), self.folder)
        (self.folder / "target").write_text(self.name)
        (self.folder / ".orc/deploy.yaml").write_text(json.dumps(self._workflow()))

    def push_if_due(self, scripts: list[Script]) -> None:
        commits = list(self.pushes)
        begun_count = max((commits.index(one.commit) + 1 for one in scripts if one.target == self.name), default=0)
        if time.time() < self._next_push or len(commits) - begun_count >= BACKLOG_MAX:
            return
        (self.folder / "seconds").write_text(str(self._random.randint(1, SCRIPT_S_MAX)))
        self._git("add", ".")
        self._git("commit", "--quiet", "--allow-empty", f"--message=Version {len(commits) + 1}")
        self.pushes[self.head] = time.time()
        self._next_push = time.time() + self._random.uniform(*PUSH_INTERVAL_S)

    def _workflow(self) -> dict[str, object]:
        step = {"id": "deploy", "environment": "production", "timeout": f"{TIMEOUT_S}s", "run": "exec sh deploy.sh"}
        workflow = {"name": "Deploy", "strict": True, "triggers": {"push": {"branches": ["main"]}}, "steps": [step]}
        # The runs of a default branch queue. With a group for each commit, only the environment keeps writers apart.
        return workflow | ({"concurrency": {"group": "${{ git.sha }}"}} if self._has_overlapping_runs else {})

    def _git(self, *arguments: str) -> str:
        command = ["git", "-c", "user.name=Ann", "-c", "user.email=ann@example.test", *arguments]
        variables = environment() | {"GIT_CONFIG_GLOBAL": "/dev/null"}
        return subprocess.check_output(command, cwd=self.folder, env=variables, text=True, timeout=PATIENCE).strip()


def clock(moment: float) -> str:
    """The time of day in UTC, as in the logs of nodes and workers."""
    return time.strftime("%H:%M:%S", time.gmtime(moment))
