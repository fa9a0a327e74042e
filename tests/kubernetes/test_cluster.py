"""Checks what the other tests assume of the test cluster."""

import os
from pathlib import Path

import pytest

import host
import images
from cluster import Kubernetes, Manifest, is_ready
from processes import Failed


def test_the_cluster_has_no_route_out(kubernetes: Kubernetes) -> None:
    assert kubernetes.run("ip", "route", "show", "table", "all", "default") == ""
    for link in kubernetes.run("ip", "-oneline", "link").splitlines():
        assert ": lo:" in link or " pods" in link, link


def test_the_settings_and_cgroups_of_the_host_are_read_only_in_the_cluster(kubernetes: Kubernetes) -> None:
    for path in ("/proc/sys/vm/overcommit_memory", "/proc/sys/kernel/panic", "/sys/module", "/sys/fs/cgroup/memory"):
        assert os.statvfs(kubernetes.seen_inside(path)).f_flag & os.ST_RDONLY, path


def test_a_changed_setting_of_the_host_is_noticed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    setting = tmp_path / "panic"
    setting.write_text("0")
    monkeypatch.setattr(host, "SETTINGS", [setting])
    with pytest.raises(Failed, match="panic = 10"), host.unchanged():
        setting.write_text("10")


def test_a_pod_must_meet_the_level_restricted(kubernetes: Kubernetes, namespace: str) -> None:
    pod = {"metadata": {"name": "plain"}, "spec": {"containers": [{"name": "main", "image": images.BUSYBOX}]}}
    with pytest.raises(OSError, match="violates PodSecurity"):
        kubernetes.api("POST", f"/api/v1/namespaces/{namespace}/pods", pod)


def test_pods_reach_a_service_on_another_machine_while_the_api_server_restarts(
    kubernetes: Kubernetes, namespace: str
) -> None:
    service = {"metadata": {"name": "redis"}, "spec": {"selector": {"name": "server"}, "ports": [{"port": 6379}]}}
    kubernetes.api("POST", f"/api/v1/namespaces/{namespace}/services", service)
    server = restricted_pod("server", "machine-1", images.REDIS, "redis-server --protected-mode no")
    client = restricted_pod(
        "client", "machine-2", images.BUSYBOX, "while sleep 0.2; do echo PING | nc -w 1 redis 6379; done"
    )
    for pod in (server, client):
        kubernetes.api("POST", f"/api/v1/namespaces/{namespace}/pods", pod)
    log = f"/api/v1/namespaces/{namespace}/pods/client/log"
    kubernetes.until("the service answers", lambda: "PONG" in kubernetes.api("GET", log))
    before = kubernetes.api("GET", log)
    with kubernetes.api_server_down(), pytest.raises(ConnectionRefusedError):
        kubernetes.api("GET", "/readyz")
    assert set(kubernetes.api("GET", log).removeprefix(before).split()) == {"+PONG"}
    assert all(map(is_ready, kubernetes.pods(namespace)))


def test_the_requests_of_a_service_account_are_counted(kubernetes: Kubernetes, namespace: str) -> None:
    token = kubernetes.run("kubectl", "-n", namespace, "create", "token", "default").strip()
    assert "forbidden" in kubernetes.attempt("kubectl", "--token", token, "get", "--raw", "/api/v1/secrets").stderr
    assert kubernetes.requests_of(namespace, "default") == {"list secrets": 1}


def restricted_pod(name: str, machine: str, image: str, script: str) -> Manifest:
    limits = {
        "runAsNonRoot": True,
        "runAsUser": 10001,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    container = {"name": "main", "image": image, "command": ["sh", "-c", script], "securityContext": limits}
    spec = {"nodeName": machine, "terminationGracePeriodSeconds": 1, "containers": [container]}
    return {"metadata": {"name": name, "labels": {"name": name}}, "spec": spec}
