"""What the steps of a job find in their pod. executors/src/pod has the cases that need no kubelet."""

import json
import re

import images
import pool
from chart import Release
from cluster import Manifest

REDIS = ["redis-server", "--protected-mode", "no", "--save", ""]
MISSING = "localhost/missing:1"
INVALID = "localhost/Capital:1"
UNTIL_BUSY = "until [ -e /tmp/busy ]; do sleep 0.1; done"


def passed(release: Release, run_id: str) -> str:
    """Returns the log."""
    run, log = pool.ended(release, run_id), release.orc("logs", run_id)
    assert run["status"] == "completed", (run.get("error"), log)
    return log


def failure(release: Release, run_id: str) -> str:
    run = pool.ended(release, run_id)
    assert run["status"] == "failed", release.orc("logs", run_id)
    return json.dumps(run["error"])


def as_user(user: object, script: str) -> Manifest:
    return {"image": {"name": images.BUSYBOX, "user": user}, "run": script}


def test_the_steps_of_a_job_share_their_files_and_services_across_images_and_users(release: Release) -> None:
    pool.install(release)
    release.kubectl(
        "label", "namespace", release.jobs_namespace, "--overwrite", "pod-security.kubernetes.io/enforce=baseline"
    )
    each_folder = "for folder in /workspace ~ /tmp; do"
    users = pool.start(
        release,
        {"run": f"{each_folder} echo 1 > $folder/all; done; git init --quiet; echo WORD=exported >> $ORC_ENV"},
        as_user(1000, f"umask 077; {each_folder} cd $folder; echo 2 >> all; mkdir own; echo 2 > own/file; done"),
        as_user("root", f"umask 077; {each_folder} cd $folder; echo 3 >> all; echo 3 > of-root; done"),
        {
            "image": images.BASH,
            "run": f"{each_folder} cd $folder; echo $(cat all own/file of-root) $WORD; rm -r own; done",
        },
        {"run": "git status --short"},
        workspace=True,
    )
    # The second service exits unless the first is ready, and each `$(…)` must reach a shell unchanged.
    late = ["sh", "-c", 'sleep 2; exec "$@"', "sh", *REDIS]
    seed = '[ "$(redis-cli -h db set key "$KEY")" = OK ] && exec sleep 600'
    services = {
        "db": {"image": images.REDIS, "entrypoint": [], "command": late, "port": 6379},
        "seed": {
            "image": images.REDIS,
            "needs": ["db"],
            "env": {"KEY": "$(HOSTNAME)"},
            "command": ["sh", "-c", seed],
            "ready": '[ -n "$(redis-cli get key)" ]',
        },
    }
    skipped = {"if": "${{ steps.first.outputs.exitCode != 0 }}", "image": "localhost/missing:2", "run": "false"}
    web = {"web": {"run": "echo up > served; exec sleep 600", "ready": "test -e served"}}
    served = pool.start(
        release,
        {"id": "first", "services": web, "run": "echo web is $(cat served)"},
        skipped | {"services": {"other": {"image": MISSING}}},
        {"image": images.REDIS, "services": services, "steps": [{"run": "echo key is $(redis-cli -h db get key)"}]},
        workspace=True,
    )
    assert passed(release, users).count("1 2 3 2 3 exported") == 3
    log = passed(release, served)
    assert "web is up" in log and "key is $(HOSTNAME)" in log

    report = '<testsuite><testcase name="sums"><failure message="off by one"/></testcase></testsuite>'
    alone = {
        "image": images.BUSYBOX,
        "cache": {"key": "home", "paths": ["~/cached"]},
        "reports": {"junit": "report.xml"},
        "run": f"[ -e ~/cached ] || {{ touch ~/cached; exit; }}; echo '{report}' > report.xml; false",
    }
    passed(release, pool.start(release, alone))
    assert "test sums failed" in failure(release, pool.start(release, alone))


def test_the_files_of_another_user_stop_neither_git_nor_a_download(release: Release) -> None:
    pool.install(release)
    build = {"id": "build", "run": "mkdir -p dist/lib; echo 1 > dist/lib/app", "artifacts": {"dist": "dist"}}
    run_id = pool.start(
        release,
        build,
        {"image": {"name": images.ORC, "user": 1000}, "run": "git init --quiet inner"},
        as_user(1000, "umask 077; rm -r dist; mkdir -p dist/lib; echo 2 > own"),
        {"files": ["build.dist"], "run": "git -C inner status; cat dist/lib/app own"},
        workspace=True,
    )
    passed(release, run_id)


def test_a_step_with_a_user_changes_no_mode_of_another_step(release: Release) -> None:
    pool.install(release)
    release.kubectl(
        "label", "namespace", release.jobs_namespace, "--overwrite", "pod-security.kubernetes.io/enforce=baseline"
    )
    run_id = pool.start(
        release,
        {"image": images.BUSYBOX, "run": "umask 077; touch key program; chmod 4755 program"},
        as_user("1000:1000", "umask 077; touch own"),
        as_user("root", "umask 077; touch of-root"),
        {"image": images.BUSYBOX, "run": "echo modes $(stat -c %a key program own of-root); chmod 400 *"},
        workspace=True,
    )
    assert "modes 600 4755 600 600" in passed(release, run_id)


def test_needed_services_that_wait_for_each_other_become_ready(release: Release) -> None:
    pool.install(release)

    def peer(port: int, other: int) -> Manifest:
        ready = f'[ "$(redis-cli -p {other} ping)" = PONG ]; sleep 1; redis-cli -p {port} set joined yes'
        return {"image": images.REDIS, "command": [*REDIS, "--port", str(port)], "ready": ready}

    joined = '[ "$(redis-cli -p 7001 get joined)$(redis-cli -p 7002 get joined)" = yesyes ] && exec sleep 600'
    app = {"image": images.REDIS, "needs": ["one", "two"], "command": ["sh", "-c", joined]}
    services = {"one": peer(7001, 7002), "two": peer(7002, 7001), "app": app}
    passed(release, pool.start(release, {"image": images.BUSYBOX, "services": services, "run": "true"}))
    pool.wait_until_clean(release)


def test_a_job_that_loses_its_pod_at_a_deadline_says_so(release: Release) -> None:
    pool.install(release, grace_seconds=6)
    run_id = pool.start(release, {"run": "true"}, {"run": 'echo "waiting in $HOSTNAME"; sleep 600'}, workspace=True)
    pod = waiting_pod(release, run_id, attempt=1)
    in_jobs(release, "patch", "pod", pod, '--patch={"spec": {"activeDeadlineSeconds": 1}}')
    error = failure(release, run_id)
    assert "WORKSPACE_LOST" in error and "deadline" in error.lower(), error


def test_a_waiting_deployment_names_an_eviction_that_only_an_event_shows(release: Release) -> None:
    pool.install(release, grace_seconds=3)
    run_id = pool.start(release, {"effects": True, "run": 'echo "waiting in $HOSTNAME"; sleep 600'})
    pod = waiting_pod(release, run_id, attempt=1)
    involved = {"kind": "Pod", "namespace": release.jobs_namespace, "name": pod}
    event = {"metadata": {"name": pod}, "involvedObject": involved, "reason": "Evicted", "message": "Low on memory"}
    release.kubernetes.api("POST", f"/api/v1/namespaces/{release.jobs_namespace}/events", event)
    # The step then waits for a person, because the pod disappears before its containers end.
    in_jobs(release, "delete", "pod", pod, "--force", "--grace-period=0")
    pool.wait_for_reason(release, run_id, "Low on memory (Evicted)")


def test_a_step_that_its_pod_cannot_serve_says_why(release: Release) -> None:
    pool.install(release)
    step = {"image": images.BUSYBOX, "run": "true"}
    crash = {"image": images.BUSYBOX, "command": ["sh", "-c", "echo no license; exit 3"], "port": 1234}
    never = {"image": images.REDIS, "ready": "echo not yet; false", "readyTimeout": "3s"}
    chosen = {"id": "choose", "run": f"echo image={images.BASH} >> $ORC_OUTPUT"}
    cases: list[tuple[list[Manifest], list[str]]] = [
        ([step | {"services": {"db": {"image": INVALID}}}], ["IMAGE_UNAVAILABLE", INVALID]),
        ([step | {"services": {"db": crash}}], ["SERVICE_FAILED", "no license"]),
        ([step | {"services": {"db": never}}], ["SERVICE_FAILED", "exit code 1: not yet"]),
        ([chosen, step | {"image": "${{ steps.choose.outputs.image }}"}], ["NOT_IN_POD", images.BASH]),
        ([as_user("node", "true")], ["a number or `root`"]),
        ([as_user(7, "true"), as_user(8, "true")], ["POOL_REFUSED", "the same `user`"]),
    ]
    runs = [(pool.start(release, *steps, workspace=True), words) for steps, words in cases]
    for run_id, words in runs:
        error = failure(release, run_id)
        assert all(word in error for word in words), error


def test_no_step_with_pull_always_uses_an_image_whose_tag_has_moved(release: Release) -> None:
    pool.install(release)
    with pool.image_registry(release.kubernetes) as registry:
        registry.push(1)
        image = {"name": registry.image, "pull": "always"}
        service = {"image": registry.image, "pull": "always", "command": ["sleep", "600"]}
        gate = {"run": 'echo "waiting in $HOSTNAME"; until [ -e /tmp/go ]; do sleep 0.1; done'}
        served = {"image": images.BUSYBOX, "services": {"app": service}, "run": "echo served"}
        script = {"image": image, "run": "echo version $VERSION"}
        occupant = {"image": image, "run": "touch /tmp/busy; until [ -e /tmp/done ]; do sleep 0.1; done"}
        busy = {"parallel": [occupant, {"steps": [gate, script], "finally": [{"run": "touch /tmp/done"}]}]}
        jobs: list[list[Manifest]] = [[gate, served], [gate, served], [gate, script], [busy]]
        runs = [pool.start(release, *steps, workspace=True) for steps in jobs]
        pods = [waiting_pod(release, run_id, attempt=1) for run_id in runs]

        in_jobs(release, "exec", pods[0], "--container=script-1", "--", "touch", "/tmp/go")
        assert "served" in passed(release, runs[0])
        in_jobs(release, "exec", pods[3], "--container=script-1", "--", "sh", "-c", UNTIL_BUSY)
        registry.push(2)
        for pod in pods[1:]:
            in_jobs(release, "exec", pod, "--container=script-1", "--", "touch", "/tmp/go")
        assert "the service app already runs in the old one" in failure(release, runs[1])
        assert "version 2" in passed(release, runs[2])
        assert "another step already runs in the old one" in failure(release, runs[3])
    pool.wait_until_clean(release)


def test_a_sealed_job_continues_in_another_pod_with_its_home_and_tmp(release: Release) -> None:
    pool.install(release)
    steps = [
        {"id": "before", "run": "echo $HOSTNAME > pod; echo 1 > ~/home; echo 2 > /tmp/tmp; echo WORD=3 >> $ORC_ENV"},
        as_user(1000, "umask 077; touch key; chmod +x source"),
        {"id": "pause", "approval": {"prompt": "Go on?"}},
        as_user(1000, "echo mode $(stat -c '%a %u' key); chmod 400 key"),
        {"id": "after", "run": '[ "$(cat pod)" != $HOSTNAME ]; echo found $(cat ~/home /tmp/tmp) $WORD $(cat source)'},
    ]
    workflow = {"name": "CI", "defaults": {"retry": 1, "image": images.BUSYBOX}, "steps": steps}
    with pool.repository(release.kubernetes) as repository:
        repository.commit({".orc/ci.yaml": json.dumps(workflow), "source": "4"})
        release.orc("repo", "add", repository.url, "--name", "shop", "--poll", "1m")
        [approval] = release.kubernetes.until("the job waits", lambda: release.read("approval", "list")["items"])
        pool.wait_until_clean(release)
        release.orc("approval", "approve", approval["id"])
        log = passed(release, approval["runId"])
    assert "found 1 2 3 4" in log and "Restored the folder from its seal" in log
    assert "mode 600 1000" in log


def test_a_deleted_pod_finishes_its_job_with_its_services_and_its_failure_is_no_verdict(release: Release) -> None:
    # Unless a pod ends with its worker, this grace period exceeds the patience of the test.
    pool.install(release, grace_seconds=600)
    wait = 'echo "waiting in $HOSTNAME"; until [ -e /tmp/pass ]; do [ ! -e /tmp/fail ]; sleep 0.1; done'
    services = {"db": {"image": images.REDIS, "command": REDIS, "port": 6379}}
    block = {"image": images.REDIS, "services": services, "steps": [{"run": wait}, {"run": "redis-cli ping"}]}
    drained, failing = pool.start(release, block, workspace=True), pool.start(release, {"run": wait})
    for run_id, file in ((drained, "/tmp/pass"), (failing, "/tmp/fail")):
        pod = waiting_pod(release, run_id, attempt=1)
        in_jobs(release, "delete", "pod", pod, "--wait=false")
        wait_until_stopping(release, pod)
        in_jobs(release, "exec", pod, "--container=script-1", "--", "touch", file)
    in_jobs(
        release, "exec", waiting_pod(release, failing, attempt=2), "--container=script-1", "--", "touch", "/tmp/pass"
    )
    assert "PONG" in passed(release, drained)
    assert "its pod was stopping" in passed(release, failing)
    pool.wait_until_clean(release)


def in_jobs(release: Release, *arguments: str) -> str:
    return release.kubernetes.run("kubectl", "--namespace", release.jobs_namespace, *arguments)


def waiting_pod(release: Release, run_id: str, attempt: int) -> str:
    """Returns the pod's name when Kubernetes knows that it runs."""
    names: list[str] = release.kubernetes.until(
        "the script waits", lambda: re.findall(r"waiting in (\S+)", release.orc("logs", run_id))[attempt - 1 :]
    )
    in_jobs(release, "wait", "--for=condition=Ready", f"pod/{names[0]}")
    return names[0]


def wait_until_stopping(release: Release, pod: str) -> None:
    release.kubernetes.until(
        "the worker has its signal",
        lambda: "the pod is stopping" in in_jobs(release, "logs", pod, "--container=worker"),
    )
