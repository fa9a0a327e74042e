"""A Buildbot master with one worker, which builds each commit that its change hook reports."""

import functools
import json
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

from machine import free_ports
from peers.install import ROOT, say
from processes import PATIENCE, Failed, Processes, call

from ci.commands import WITHIN_S, expect, run

# By default, Buildbot sends usage reports, looks up avatars and listens on all interfaces.
# `fresh` is its fastest checkout that leaves no file of an earlier build. It updates one folder in place.
CONFIGURATION = """
from buildbot.plugins import schedulers, steps, util, worker

factory = util.BuildFactory([steps.Git(repourl={origin!r}, mode="full", method="fresh")])
factory.addSteps(steps.ShellCommand(command=script) for script in {scripts!r})
BuildmasterConfig = dict(
    buildbotNetUsageData=None,
    buildbotURL="http://127.0.0.1:{web_port}/",
    www=dict(port="tcp:{web_port}:interface=127.0.0.1", change_hook_dialects=dict(base=True), avatar_methods=[]),
    protocols=dict(pb=dict(port="tcp:{worker_port}:interface=127.0.0.1")),
    workers=[worker.Worker("worker", "password")],
    schedulers=[schedulers.AnyBranchScheduler(name="push", treeStableTimer=None, builderNames=["ci"])],
    builders=[util.BuilderConfig(name="ci", workernames=["worker"], factory=factory)],
)
"""
SUCCESS = 0


@functools.cache
def installed() -> Path:
    """Returns the folder of Buildbot's programs. The first call may need the network."""
    say("installing Buildbot, unless it is there")
    return Path(run(ROOT, "env", "ORC_REQUIREMENTS=benches/ci/requirements.txt", "tools/python_env.sh"))


class Buildbot:
    def __init__(self, processes: Processes, origin: Path, scripts: list[str]) -> None:
        web_port, worker_port = free_ports(2)
        self.url, self.origin = f"http://127.0.0.1:{web_port}", origin
        master, worker = installed() / "buildbot", installed() / "buildbot-worker"
        text = CONFIGURATION.format(origin=str(origin), scripts=scripts, web_port=web_port, worker_port=worker_port)
        (processes.data("master") / "master.cfg").write_text(text)
        run(processes.folder, master, "create-master", "--no-logrotate", "master")
        processes.start("master", [master, "start", "--nodaemon", "master"])
        run(processes.folder, worker, "create-worker", "builder", f"127.0.0.1:{worker_port}", "worker", "password")
        processes.wait_for("Buildbot", lambda: self._list("schedulers"), 3 * PATIENCE, every=0.1)
        processes.start("builder", [worker, "start", "--nodaemon", "builder"])
        processes.wait_for("Buildbot's worker", lambda: self._list("workers")[0]["connected_to"], every=0.1)
        self._events = urlopen(f"{self.url}/sse/listen/builds/*/finished", timeout=WITHIN_S)

    def build(self, sha: str) -> None:
        """Reports a push, and waits for the event of the finished build."""
        change = {"revision": sha, "branch": "main", "repository": self.origin, "author": "Ann", "comments": "Edit"}
        urlopen(f"{self.url}/change_hook/base", urlencode(change).encode(), PATIENCE).close()
        event = next((line for line in self._events if line.startswith(b"data: {")), None)
        if event is None:
            raise Failed("Buildbot has closed its stream of events")
        build = json.loads(event.removeprefix(b"data: "))["message"]
        expect(f"the result of Buildbot's build ({build['state_string']})", build["results"], SUCCESS)

    def _list(self, kind: str) -> Any:
        return call("GET", f"{self.url}/api/v2/{kind}")[kind]
