"""Commits get their right verdicts while pods, machines and servers come and go."""

import json
import random
import re
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from itertools import cycle
from typing import Any

import images
import pool
from chart import Release
from cluster import ADDRESS, MACHINES, PATIENCE, Manifest
from orc_cluster import NODES
from processes import Failed

COMMIT_COUNT = 100 if pool.IS_FULL else 12
PAUSE_S = 4


def test_faults_cause_no_wrong_verdict_and_repeat_no_deployment(release: Release) -> None:
    kubernetes = release.kubernetes
    pool.install(release, nodes=3, grace_seconds=3, limit=4)
    web = ["python3", "-u", "-m", "http.server", "--bind", ADDRESS, "--directory", "{folder}", "{port}"]
    with pool.repository(kubernetes) as repository, pool.server(kubernetes, *web) as (target, port):
        steps: list[Manifest] = [
            {"id": "build", "run": "sleep 1; cp source built"},
            {"id": "test", "run": "sleep 1; [ $(cat built) = good ]"},
            {"id": "deploy", "effects": True, "run": f'wget -qO /dev/null "http://{ADDRESS}:{port}/?sha=$ORC_GIT_SHA"'},
        ]
        workflow = json.dumps(
            {
                "name": "CI",
                "defaults": {"image": images.BUSYBOX, "retry": {"limit": 1, "maxLost": 20}},
                "steps": steps[:2] + [steps[2] | {"retry": {"limit": 1, "maxLost": 0}}],
            }
        )
        is_good = {repository.commit({".orc/ci.yaml": workflow, "source": "good"}): True}
        release.orc("repo", "add", repository.url, "--name", "shop", "--poll", "2s")
        kubernetes.until("the first commit has a run", lambda: pool.runs_of_repository(release))
        for number in range(1, COMMIT_COUNT):
            good = number % 3 != 1
            is_good[repository.commit({"source": "good" if good else "bad"}, f"change-{number}")] = good
        runs = disturb_until_ended(release)
        deployed = Counter(re.findall("sha=([0-9a-f]{40})", (kubernetes.folder / f"{target}.log").read_text()))

    outcomes: Counter[str] = Counter()
    assert sorted(run["git"]["sha"] for run in runs) == sorted(is_good)
    for run in (release.read("runs", "get", listed["id"]) for listed in runs):
        sha, outcome = run["git"]["sha"], (run.get("error") or {"code": "passed"})["code"]
        outcomes[outcome] += 1
        # A deployment that loses its pod has no verdict.
        allowed = {"passed": [1], "OUTCOME_UNKNOWN": [0, 1]} if is_good[sha] else {"EXIT_1": [0]}
        assert deployed[sha] in allowed.get(outcome, []), (is_good[sha], deployed[sha], run.get("error"))
    print(f"outcomes: {dict(outcomes)}")
    assert outcomes["passed"] > COMMIT_COUNT // 2
    pool.wait_until_clean(release)


def disturb_until_ended(release: Release) -> list[Any]:
    """Each kind of fault happens at least once."""
    kubernetes, chance = release.kubernetes, random.Random(1)

    def delete(namespace: str, selector: str, grace_seconds: int, name: str = "") -> None:
        names = [name] if name else [pod["metadata"]["name"] for pod in kubernetes.pods(namespace, selector)]
        for chosen in chance.sample(names, min(1, len(names))):
            kubernetes.run(
                "kubectl",
                "-n",
                namespace,
                "delete",
                "pod",
                chosen,
                "--ignore-not-found",
                "--wait=false",
                f"--grace-period={grace_seconds}",
                *(["--force"] if grace_seconds == 0 else []),
            )

    def drain() -> None:
        release.wait_for_nodes()
        with kubernetes.drained(chance.choice(list(MACHINES))):
            pass

    def stop_api_server() -> None:
        with kubernetes.api_server_down():
            time.sleep(PAUSE_S)

    def kill_leader() -> None:
        release.wait_for_nodes()
        leader = next(node for node in release.read("cluster", "status")["nodes"] if node["role"] == "leader")
        [name] = re.findall("orc-[0-9]", json.dumps(leader))[:1]
        delete(release.namespace, NODES, 1, name)

    faults: dict[str, Callable[[], None]] = {
        "deleted pod": lambda: delete(release.jobs_namespace, "", 1),
        "bridge": lambda: delete(release.namespace, pool.BRIDGE, 1),
        "forced deletion": lambda: delete(release.jobs_namespace, "", 0),
        "API server": stop_api_server,
        "leader": kill_leader,
        "drain": drain,
    }
    done: Counter[str] = Counter()
    deadline = time.monotonic() + PATIENCE + 10 * COMMIT_COUNT
    for name in cycle(faults):
        time.sleep(PAUSE_S)
        release_deployments(release)
        runs = pool.runs_of_repository(release)
        if len(done) == len(faults) and sum(bool(run["endedAt"]) for run in runs) == COMMIT_COUNT:
            break
        assert time.monotonic() < deadline, Counter(run["status"] for run in runs)
        faults[name]()
        done[name] += 1
    print(f"faults: {dict(done)}")
    return runs


def release_deployments(release: Release) -> None:
    """Acts as the person for whom a deployment waits after its pod has disappeared. The kubelets here are never cut off."""
    with suppress(Failed):  # The cluster may have no leader.
        components = release.read("component", "list")["items"]
        pods = {pod["metadata"]["name"] for pod in release.kubernetes.pods(release.jobs_namespace)}
        for one in components:
            if one["status"] == "disconnected" and one["running"] and one["id"] not in pods:
                release.orc("component", "deregister", one["id"])
