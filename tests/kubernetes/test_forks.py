"""The code of a fork runs only in the pods of a pool that is marked for it."""

import json

import gitea
import images
import pool
from chart import Release

STEP = {"id": "test", "image": images.BUSYBOX, "run": '[ -z "${ORC_TOKEN:-}" ]; [ "$(cat change)" = "of the fork" ]'}
WORKFLOW = {"name": "CI", "triggers": {"pullRequest": {}}, "defaults": {"retry": 1}, "steps": [STEP]}


def test_a_fork_gets_a_pod_only_from_a_pool_for_forks(release: Release) -> None:
    kubernetes = release.kubernetes
    pool.install(release)
    with gitea.started(kubernetes) as host:
        host.call("POST", "/user/repos", {"name": "shop", "auto_init": True, "default_branch": "main"})
        host.add_file("dev", "shop", ".orc/ci.yaml", json.dumps(WORKFLOW))
        release.variables["ORC_REPO_TOKEN"] = host.token()
        release.orc("repo", "add", f"{host.url}/dev/shop", "--name", "shop", "--poll", "2s")
        host.add_user("ann")
        host.call("POST", "/repos/dev/shop/forks", {}, "ann")
        host.add_file("ann", "shop", "change", "of the fork")
        host.call("POST", "/repos/dev/shop/pulls", {"head": "ann:main", "base": "main", "title": "Change"}, "ann")

        [request] = kubernetes.until("the fork asks for an approval", lambda: release.read("approval", "list")["items"])
        release.orc("approval", "approve", request["id"])
        [run] = kubernetes.until(
            "the pull request has a run",
            lambda: [one for one in pool.runs_of_repository(release) if one["git"]["file"] == ".orc/ci.yaml"],
        )
        pool.wait_for_reason(release, run["id"], "--allow-forks")
        # The pool has had its turn once it has finished a later job.
        assert pool.ended(release, pool.start(release, {"run": "true"}))["status"] == "completed"
        assert kubernetes.requests_of(release.namespace, pool.ACCOUNT)["create pods"] == 1

        release.upgrade(pools={"default": {"allowForks": True}})
        assert pool.ended(release, run["id"])["status"] == "completed", release.orc("logs", run["id"])
    pool.wait_until_clean(release)
