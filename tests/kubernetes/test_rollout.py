"""Restarts all pods of a release under load."""

import json

import images
from chart import Release
from load import no_failed_call
from orc_cluster import NODES, WORKERS


def test_an_upgrade_under_load_fails_no_call_and_no_deployment(release: Release) -> None:
    kubernetes, newer = release.kubernetes, f"{images.ORC}-newer"
    images.tag(kubernetes, images.ORC, newer)
    release.install(pools={"default": None})
    release.wait_for_nodes()
    [worker] = (pod["metadata"]["name"] for pod in release.pods(WORKERS))
    step = {
        "effects": True,
        "timeout": "10m",
        "run": "echo began; until [ -e /tmp/go ]; do sleep 0.2; done; echo ended",
    }
    run_id = release.orc("run", "-", "--quiet", stdin=json.dumps({"name": "Deploy", "steps": [step]})).strip()
    kubernetes.until("the deployment has begun", lambda: "began" in release.orc("logs", run_id))

    with no_failed_call(release):
        release.helm("upgrade", image=newer)
        release.kubectl("rollout", "status", "statefulset/orc")
        release.wait_for_nodes()

    assert {pod["spec"]["containers"][0]["image"] for pod in release.pods(NODES)} == {newer}
    assert [pod["metadata"]["name"] for pod in release.pods(WORKERS) if "deletionTimestamp" in pod["metadata"]] == [
        worker
    ]
    # The worker may exit before kubectl has its answer.
    kubernetes.attempt("kubectl", "--namespace", release.namespace, "exec", worker, "--", "touch", "/tmp/go")
    release.orc("runs", "watch", run_id)
    log = release.orc("logs", run_id)
    assert (log.count("began"), log.count("ended")) == (1, 1), log
    kubernetes.until("the old worker has ended", lambda: len(release.pods(WORKERS)) == 1)
    release.run({"name": "After", "steps": [{"run": "true"}]})
