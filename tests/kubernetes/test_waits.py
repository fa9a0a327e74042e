"""A pod that cannot start tells its run why, and a pool's calls do not grow with its backlog."""

import json
import statistics
import time

import pytest

import images
import pool
from chart import Release

TRUE = {"image": images.BUSYBOX, "run": "true"}


def test_a_pod_that_cannot_start_says_why(release: Release) -> None:
    pool.install(release)
    empty = ["python3", "-m", "http.server", "--bind", "127.0.0.1", "--directory", "{folder}", "{port}"]
    # No registry listens at this address, as during an outage.
    unreachable = pool.start(release, {"image": "localhost/missing:1", "run": "true"})
    root = pool.start(release, {"image": {"name": images.BUSYBOX, "user": "root"}, "run": "true"})
    large = pool.start(
        release, {"image": {"name": images.BUSYBOX, "memory": "4000GiB"}, "run": "true", "timeout": "1s"}
    )
    labelled = pool.start(release, {**TRUE, "labels": {"os": "mac"}})
    sandboxed = pool.start(release, {"run": "true", "sandbox": True})
    skipped = pool.start(release, TRUE, {"if": "false", "image": "localhost/missing:1", "run": "true"}, workspace=True)
    with pool.server(release.kubernetes, *empty) as (_, port):
        missing = pool.start(release, {"image": f"127.0.0.1:{port}/missing:1", "run": "true"})
        pool.ended(release, missing)
    release.kubernetes.until("the log has the cause", lambda: "connection refused" in release.orc("logs", unreachable))
    pool.wait_for_reason(release, labelled, "os=mac")
    pool.wait_for_reason(release, sandboxed, "can start a sandbox")
    pool.wait_for_reason(release, large, "Insufficient memory")
    assert pool.ended(release, skipped)["status"] == "completed"
    for run_id, code, text in (
        (missing, "IMAGE_UNAVAILABLE", "missing:1: not found"),
        (root, "POOL_REFUSED", "PodSecurity"),
    ):
        error = pool.ended(release, run_id)["error"]
        assert (error["code"], text in error["message"]) == (code, True), error
    for run_id in (large, unreachable):
        assert release.read("runs", "get", run_id)["endedAt"] is None
        release.orc("runs", "cancel", run_id)
    pool.wait_until_clean(release)


def test_a_stuck_pod_makes_way_when_its_pool_is_repaired(release: Release) -> None:
    pool.install(release)
    release.upgrade(pools={"default": {"template": {"spec": {"nodeSelector": {"kubernetes.io/os": "linus"}}}}})
    run_id = pool.start(release, TRUE)
    pool.wait_for_reason(release, run_id, "no machine can take")
    release.upgrade(pools={"default": {"template": {"spec": {"nodeSelector": {"kubernetes.io/os": "linux"}}}}})
    assert pool.ended(release, run_id)["status"] == "completed"
    pool.wait_until_clean(release)


def test_jobs_wait_for_a_quota_at_a_constant_number_of_calls(release: Release) -> None:
    kubernetes = release.kubernetes
    pool.install(release, limit=250)
    release.orc("cluster", "config", "--set", "maxConcurrentTasks=250")
    quotas = f"/api/v1/namespaces/{release.jobs_namespace}/resourcequotas"
    kubernetes.api("POST", quotas, {"metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}})
    kubernetes.until("the quota applies", lambda: kubernetes.api("GET", f"{quotas}/none")["status"].get("used"))

    def calls_for_each_job(count: int) -> float:
        before = kubernetes.requests_of(release.namespace, pool.ACCOUNT)
        items = {"foreach": {"items": json.dumps(list(range(count))), "maxParallel": count}}
        run_id = pool.start(release, {**TRUE, **items})
        kubernetes.until("each job has its Secret", lambda: len(pool.job_objects(release)) == count)
        # A bridge that asked about each waiting job in each round would show in this time.
        time.sleep(5)
        release.orc("runs", "cancel", run_id)
        pool.wait_until_clean(release)
        return (kubernetes.requests_of(release.namespace, pool.ACCOUNT) - before).total() / count

    few, many = calls_for_each_job(20), calls_for_each_job(200)
    print(f"calls for each waiting job: {few:.1f} with 20, {many:.1f} with 200")
    assert many <= few
    run_id = pool.start(release, TRUE)
    pool.wait_for_reason(release, run_id, "no quota left")
    kubernetes.api("DELETE", f"{quotas}/none")
    assert pool.ended(release, run_id)["status"] == "completed"


@pytest.mark.skipif(not pool.IS_FULL, reason="a time needs a machine without other work")
def test_a_job_starts_at_most_three_seconds_later_than_a_plain_pod(release: Release) -> None:
    kubernetes = release.kubernetes
    pool.install(release)
    restricted = {
        "runAsNonRoot": True,
        "runAsUser": 1,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
    }
    restricted["seccompProfile"] = {"type": "RuntimeDefault"}

    def of_job() -> float:
        run = pool.ended(release, pool.start(release, {"image": images.BUSYBOX, "run": "echo started"}))
        [line] = [one for one in release.read("logs", run["id"])["items"] if one["text"] == "started"]
        return pool.seconds(line["at"]) - pool.seconds(run["createdAt"])

    def of_pod(number: int) -> float:
        name, begun = f"plain-{number}", time.time()
        overrides = json.dumps({"spec": {"containers": [{"name": name, "securityContext": restricted}]}})
        flags = [
            "--restart=Never",
            f"--image={images.BUSYBOX}",
            f"--overrides={overrides}",
            "--override-type=strategic",
        ]
        release.kubectl("run", name, *flags, "--", "echo", "started")
        log = f"/api/v1/namespaces/{release.namespace}/pods/{name}/log?timestamps=true"
        return (
            pool.seconds(kubernetes.until("the pod has printed", lambda: kubernetes.api("GET", log)).split()[0]) - begun
        )

    times = []
    for number in range(9):
        times.append((of_job(), of_pod(number)))
        pool.wait_until_clean(release)
    job, pod = (statistics.median(side) for side in zip(*times, strict=True))
    print(f"median seconds to the first script: {job:.2f} for a job, {pod:.2f} for kubectl run")
    assert job <= pod + 3
