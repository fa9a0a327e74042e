"""A repository's jobs in pods, and what their scripts can reach."""

import json

import images
import pool
from chart import Release

SOURCES = "/run /var /orc /tmp /home /workspace /etc"


def test_a_matrix_of_twelve_jobs_passes_and_leaves_nothing_behind(release: Release) -> None:
    pool.install(release, limit=6)
    # The image with bash has no client, so a script speaks the protocol itself.
    ping = 'if [ -n "${BASH:-}" ]; then exec 3<>/dev/tcp/db/6379; echo PING >&3; read -r a <&3; else a=$( (echo PING; sleep 1) | nc db 6379); fi'
    item = {
        "id": "test",
        "matrix": {"image": [images.BUSYBOX, images.BASH], "part": [1, 2, 3, 4, 5, 6]},
        "image": "${{ matrix.image }}",
        "services": {
            "db": {
                "image": images.REDIS,
                "command": ["redis-server", "--protected-mode", "no"],
                "ready": "redis-cli ping",
            }
        },
        "steps": [
            {
                "id": "install",
                "run": "[ -e deps/done ] || { mkdir deps; echo 1 > deps/done; }",
                "cache": {"key": "deps", "paths": ["deps"]},
            },
            {
                "id": "check",
                "files": ["build.dist"],
                "run": f'{ping}; case "$a" in +PONG*) ;; *) exit 1;; esac; [ -s deps/done ]; [ -s dist/app ]; echo ok > result',
                "artifacts": {"result": "result"},
            },
        ],
    }
    build = {"id": "build", "workspace": True, "run": "mkdir dist; cp source dist/app", "artifacts": {"dist": "dist"}}
    with pool.repository(release.kubernetes) as repository:
        repository.commit({".orc/ci.yaml": json.dumps({"name": "CI", "steps": [build, item]}), "source": "text"})
        release.orc("repo", "add", repository.url, "--name", "shop", "--poll", "1m")
        [run] = release.kubernetes.until("the commit has a run", lambda: pool.runs_of_repository(release))
        run = pool.ended(release, run["id"])
    assert run["status"] == "completed", release.orc("logs", run["id"])
    pool.wait_until_clean(release)
    assert release.kubernetes.requests_of(release.namespace, pool.ACCOUNT)["create pods"] == 13
    assert release.orc("runs", "artifacts", run["id"]).count("result") == 12
    assert "deps" in release.orc("cache", "list")
    assert [one["id"] for one in release.read("component", "list")["items"]] == ["default"]


def test_a_script_finds_no_credential_but_that_of_its_own_attempt(release: Release) -> None:
    pool.install(release)
    pattern = "orc[tksjl]_[0-9A-Za-z]\\{40,\\}"
    files = f"find {SOURCES} -type f -size -1000k 2>/dev/null | xargs cat 2>/dev/null"
    search = f"{{ env; cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline 2>/dev/null || true; {files} || true; }} | tr '\\0' '\\n' | grep -ao '{pattern}' | sort -u"
    script = f'[ "$({search})" = "$ORC_TOKEN" ]; [ ! -e /var/run/secrets/kubernetes.io ]'
    steps = [{"id": "plain", "run": script}, {"id": "image", "image": images.BUSYBOX, "run": script}]
    run = pool.ended(release, pool.start(release, *steps, workspace=True))
    assert run["status"] == "completed", release.orc("logs", run["id"])
