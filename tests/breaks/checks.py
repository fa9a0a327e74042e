"""Judges a finished test by the scripts' own log, the targets, and the public API."""

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import combinations
from typing import Any

from deployments import TIMEOUT_S, Repository, Script, read_scripts
from faults import LANES, Fault
from nodes import Cluster

PAGES_MAX = 1000


@dataclass(frozen=True)
class Record:
    repositories: list[Repository]
    faults: list[Fault]
    scripts: list[Script]
    runs: list[Any]
    events: list[Any]
    listed: dict[str, str | None]  # the deployed commit of each repository, according to `orc repo env list`

    def hit_count(self, fault: Fault) -> int:
        return sum(map(fault.hits, self.scripts))

    def faults_by_kind(self) -> dict[str, list[Fault]]:
        kinds = [kind.__name__ for lane in LANES for kind in lane]
        return {kind: [fault for fault in self.faults if fault.kind == kind] for kind in kinds}

    def situations(self) -> dict[str, int]:
        """How often each situation arose that the test exists for."""
        types = Counter(event["type"] for event in self.events)
        pushes = [(one.name, moment) for one in self.repositories for moment in one.pushes.values()]
        hits = [(fault, script) for fault in self.faults for script in self.scripts if fault.hits(script)]
        return {
            "task.workerAbsent events": types["task.workerAbsent"],
            "task.workerReturned events": types["task.workerReturned"],
            "pushes during a deployment of their repository": sum(
                any(script.target == name and script.covers(moment) for script in self.scripts)
                for name, moment in pushes
            ),
            "pushes while the deploying worker was cut off": sum(
                any(fault.damage.workers and fault.covers(moment) and script.target == name for fault, script in hits)
                for name, moment in pushes
            ),
            "scripts whose break lasted beyond their timeout": len(
                {str(script) for fault, script in hits if fault.covers(script.began + TIMEOUT_S)}
            ),
        }


def collect(cluster: Cluster, repositories: list[Repository], faults: list[Fault]) -> Record:
    """Also saves the runs and events beside the logs."""
    runs, events = read_runs(cluster), read_events(cluster)
    for name, items in (("runs", runs), ("events", events)):
        (cluster.folder / f"{name}.jsonl").write_text("".join(f"{json.dumps(item)}\n" for item in items))
    listed = {}
    for repository in repositories:
        (production,) = json.loads(cluster.orc("repo", "env", "list", repository.name, "-o", "json"))["items"]
        listed[repository.name] = production.get("deployed", {}).get("sha")
    return Record(repositories, faults, read_scripts(cluster.folder), runs, events, listed)


def read_runs(cluster: Cluster) -> list[Any]:
    runs, cursor = [], ""
    for _ in range(PAGES_MAX):
        page = cluster.call("GET", f"/runs?limit=500&sort=createdAt{cursor}")
        runs += page["items"]
        if not page.get("nextCursor"):
            break
        cursor = f"&cursor={page['nextCursor']}"
    return runs


def read_events(cluster: Cluster) -> list[Any]:
    events: list[Any] = []
    for _ in range(PAGES_MAX):
        items = cluster.call("GET", f"/events?limit=500&since={events[-1]['seq'] if events else 0}")["items"]
        if not items:
            break
        events += items
    return events


def violations(record: Record) -> Iterator[str]:
    for earlier, later in combinations(record.scripts, 2):
        if earlier.target == later.target and earlier.covers(later.began):
            yield f"two writers: {earlier} and {later}"
        if (earlier.target, earlier.commit) == (later.target, later.commit):
            yield f"ran twice: {earlier} and {later}"
    for script in record.scripts:
        if script.signals or script.ended is None:
            yield f"stopped: {script} got {', '.join(script.signals) or 'no signal, but did not end'}"
    for repository in record.repositories:
        written = repository.target.read_text().strip() if repository.target.exists() else None
        listed, head = record.listed[repository.name], repository.head
        if not written == listed == head:
            yield f"wrong commit: {repository.name} has {written}, orc lists {listed}, and the head is {head}"
    deployed = {script.commit for script in record.scripts}
    failures = {one["subject"]: one["data"].get("error") for one in record.events if one["type"] == "workflow.failed"}
    for run in record.runs:
        commit = run["git"]["sha"]
        if run["status"] != "completed":
            yield f"run {run['status']}: {run['id']} of {commit[:8]}: {failures.get(run['id'])}"
        elif (run["conclusion"] == "success") != (commit in deployed):
            fact = "ran" if commit in deployed else "did not run"
            yield f"wrong conclusion: {run['id']} of {commit[:8]} has {run['conclusion']}, but its script {fact}"


def gaps(record: Record, deployment_count: int) -> Iterator[str]:
    """Yields the reasons why a test without violations would show too little."""
    if len(record.scripts) < deployment_count:
        yield f"not tested: only {len(record.scripts)} of {deployment_count} scripts ran"
    for kind, faults in record.faults_by_kind().items():
        if not any(record.hit_count(fault) and fault.seconds > TIMEOUT_S for fault in faults):
            yield f"not tested: no {kind} of more than {TIMEOUT_S} s hit a running deployment"
    for situation, count in record.situations().items():
        if not count:
            yield f"not tested: there were no {situation}"


def figures(record: Record) -> Iterator[str]:
    yield f"{'fault':<16} {'scripts hit':>11}  seconds of each"
    for kind, faults in record.faults_by_kind().items():
        lengths = " ".join(f"{fault.seconds:.0f}" for fault in faults)
        yield f"{kind:<16} {sum(map(record.hit_count, faults)):>11}  {lengths}"
    endings = Counter(f"runs {run['status']} ({run.get('conclusion')})" for run in record.runs)
    totals = {"commits": sum(len(one.pushes) for one in record.repositories), "scripts": len(record.scripts)}
    yield ""
    for name, count in (totals | endings | record.situations()).items():
        yield f"{count:>5} {name}"
