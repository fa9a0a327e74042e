"""Restores the chart's backups."""

import re

from chart import Release
from manifests import PAGE
from orc_cluster import NODES, WORKERS

BUILD = {
    "name": "Build",
    "steps": [{"id": "build", "run": "echo built $((6 * 7)) | tee app", "artifacts": {"app": "app"}}],
}


def test_a_backup_restores_state_artifacts_and_logs_into_new_claims(release: Release) -> None:
    kubernetes = release.kubernetes
    release.install(pools={"default": None})
    release.wait_for_nodes()
    run_id = release.run(BUILD)
    wait_until_logs_are_stored(release)
    release.orc("state", "set", "stock", 7)
    release.kubectl("create", "job", "now", "--from=cronjob/orc-backup")
    assert release.wait_for_job("now")
    release.orc("state", "set", "stock", 8)
    old_claims = release.claims()

    release.helm("upgrade", restore={"backup": "latest", "into": "restored"}, stopWorkers=True)
    assert "The backup is restored" in result_of_restore(release)
    kubernetes.until("the old cluster has stopped", lambda: not release.pods(NODES) and not release.pods(WORKERS))
    release.upgrade(restore={"backup": ""})
    release.wait_for_nodes()

    assert not release.pods(WORKERS)
    assert release.orc("state", "get", "stock").strip() == "7"
    assert "built 42" in release.orc("logs", run_id)
    assert "cluster.pem" not in release.kubectl("exec", "orc-0", "-c", "node", "--", "ls", "data")
    download = kubernetes.folder / release.namespace
    release.orc("runs", "artifacts", run_id, "app", "--download", download)
    assert (download / "app").read_text() == "built 42\n"
    claims = release.claims()
    assert old_claims.items() < claims.items()
    assert claims.keys() - old_claims.keys() == {"restored-orc-0", "restored-orc-1", "restored-orc-2"}

    release.upgrade(stopWorkers=False)
    release.run(BUILD)

    release.helm("upgrade", restore={"backup": "latest"})
    assert "a name that you have never used" in result_of_restore(release)
    release.helm("upgrade", restore={"backup": "", "into": ""})
    wait_until_first_pod_says(release, "The last restore was into the claims restored-orc-N")


def test_after_a_failed_restore_no_cluster_is_founded_and_the_old_claims_still_work(release: Release) -> None:
    release.install(nodes={"replicas": 1}, workers={"replicas": 0}, pools={"default": None})
    release.orc("state", "set", "stock", 7)

    release.helm("upgrade", restore={"backup": "latest", "into": "restored"})
    assert "has no complete backup" in result_of_restore(release)
    release.helm("upgrade", restore={"backup": ""})
    wait_until_first_pod_says(release, "If the restore has failed")
    assert [pod["status"]["phase"] for pod in release.pods(NODES)] == ["Pending"]

    release.kubectl("delete", "configmap", "orc-claims")
    release.kubectl("delete", "statefulset", "orc", "--cascade=foreground")
    release.upgrade(restore={"into": ""})
    assert release.orc("state", "get", "stock").strip() == "7"


def result_of_restore(release: Release) -> str:
    commands = re.findall(r"\$ (kubectl -n orc (?:wait|logs) .*component=restore.*)", PAGE.read_text())
    return release.kubernetes.run("sh", "-ec", "\n".join(commands).replace("-n orc", f"-n {release.namespace}"))


def wait_until_first_pod_says(release: Release, text: str) -> None:
    log = f"/api/v1/namespaces/{release.namespace}/pods/orc-0/log?container=restored"
    release.kubernetes.until("the pod says why it waits", lambda: text in release.kubernetes.api("GET", log))


def wait_until_logs_are_stored(release: Release) -> None:
    """A node stores new lines in bundles, one at a time. The next bundle may be under way, but not the one after it."""

    def count_files() -> int:
        return int(release.read("cluster", "status")["artifacts"]["files"])

    def log_and_count() -> int:
        release.run({"name": "Later", "steps": [{"run": "echo later"}]})
        return count_files()

    before = count_files()
    release.kubernetes.until("two more bundles of logs are stored", lambda: log_and_count() >= before + 2, within=60)
