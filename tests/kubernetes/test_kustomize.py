"""Applies deploy/kubernetes, and upgrades a cluster from the manifests of release 0.3.0.

ORC_BIN_BEFORE names the program of that release. Without it, its manifests run the program under test.
"""

import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import yaml

import images
from chart import SMALL, Release
from cluster import ADDRESS, is_ready
from load import no_failed_call
from manifests import FOLDER, PAGE
from orc_cluster import NODES, PROGRAM, OrcCluster

RELEASE_0_3_0 = "84ec72cb6bb025c84868cfc92c502eec38a28428"
SCRIPT = {"name": "Script", "steps": [{"run": "true"}]}


def test_a_cluster_of_the_released_manifests_moves_to_the_new_ones_and_to_the_chart(
    release: Release, tmp_path: Path
) -> None:
    before = images.ORC
    if program := os.environ.get("ORC_BIN_BEFORE"):
        before = "localhost/orc:before"
        images.load_orc(release.kubernetes, Path(program), before)
    archive = subprocess.check_output(["git", "archive", f"{RELEASE_0_3_0}:deploy/kubernetes"], cwd=FOLDER.parents[1])
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive, check=True)

    create_key(release, tmp_path)
    release.kubectl("create", "configmap", "orc-founding", "--from-literal=founding=true")
    apply(release, tmp_path, before)
    release.kubectl("delete", "configmap", "orc-founding")
    create_token(release, "orc-worker", "worker.env", "--role=worker")
    release.log_in()
    release.wait_for_nodes()
    run_id, claims, members = release.run(SCRIPT), release.claims(), release.members().keys()

    with no_failed_call(release, may_retry=True):
        apply(release, FOLDER, images.ORC)
    assert [pod["spec"]["containers"][0]["command"] for pod in release.pods(NODES)] == [["orc", "server"]] * 3
    release.orc("cluster", "upgrade")
    release.run(SCRIPT)

    with no_failed_call(release):
        release.helm("install", "--take-ownership", "--force-conflicts", "--wait")
    release.wait_for_nodes()
    assert release.members().keys() == members
    assert claims.items() < release.claims().items()
    assert release.read("runs", "get", run_id)["status"] == "completed"
    release.run({"name": "Pod", "steps": [{"image": images.BUSYBOX, "run": "true"}]})


def test_the_manifests_restore_a_backup_and_run_a_bridge(release: Release, tmp_path: Path) -> None:
    kubernetes, backup = release.kubernetes, tmp_path / "orc.backup"
    create_key(release, tmp_path)
    apply(release, FOLDER, images.ORC, "bridge.yaml")
    release.log_in()
    create_token(release, "orc-bridge", "bridge.env", "--role=developer", "--role=worker")
    release.wait_for_component("github-bridge")
    release.orc("state", "set", "stock", 7)
    release.orc("cluster", "backup", backup)

    restored = OrcCluster(kubernetes, f"{release.namespace}-new")
    with kubernetes.namespace(restored.namespace):
        release.kubectl("scale", "--replicas=0", "statefulset/orc", "deployment/orc-bridge")
        restored.kubectl("create", "secret", "generic", "orc-cluster-key", f"--from-file={tmp_path}/cluster.pem")
        manifest = (FOLDER / "restore.yaml").read_text().replace('cpu: "1"', "cpu: 10m")
        restored.kubectl("apply", "-f", "-", stdin=re.sub(r"registry\.example\.com/\S+", images.ORC, manifest))
        kubernetes.until("the pod is ready", lambda: any(map(is_ready, restored.pods("job-name=orc-restore"))))
        [command] = re.findall(r"^\$ (tar -c orc.backup .*)", PAGE.read_text(), re.MULTILINE)
        kubernetes.run("env", "-C", tmp_path, "sh", "-c", command.replace("-n orc", f"-n {restored.namespace}"))
        assert restored.wait_for_job("orc-restore")
        restored.kubectl("delete", "job", "orc-restore", "--cascade=foreground")
        apply(restored, FOLDER, images.ORC)
        assert restored.on_node("state", "get", "stock").strip() == "7"


def create_key(cluster: OrcCluster, folder: Path) -> None:
    cluster.kubernetes.run(PROGRAM, "cluster", "key", "new", folder / "cluster.pem")
    cluster.kubectl("create", "secret", "generic", "orc-cluster-key", f"--from-file={folder}/cluster.pem")


def create_token(cluster: OrcCluster, secret: str, file: str, *roles: str) -> None:
    token = cluster.on_node("token", "create", secret, *roles, "--export")
    files = [f"--from-file={file}=/dev/stdin", "--from-literal=credential=dummy"]
    cluster.kubectl("create", "secret", "generic", secret, *files, stdin=token)


def apply(cluster: OrcCluster, manifests: Path, image: str, *more_files: str) -> None:
    """Changes only the namespace, the image, the requests and the bridge's host, and waits for the nodes."""
    name, tag = image.split(":")
    settings = yaml.safe_load((manifests / "kustomization.yaml").read_text())
    container = "/spec/template/spec/containers/0"
    smaller = [{"op": "replace", "path": f"{container}/resources/requests", "value": SMALL["requests"]}]
    no_host = [{"op": "add", "path": f"{container}/args/-", "value": f"--api-url=https://{ADDRESS}:3000"}]
    settings |= {
        "namespace": cluster.namespace,
        "resources": [*settings["resources"], *more_files],
        "images": [{"name": "orc", "newName": name, "newTag": tag}],
        "patches": [
            {"target": {"kind": "StatefulSet|Deployment"}, "patch": json.dumps(smaller)},
            {"target": {"name": "orc-bridge"}, "patch": json.dumps(no_host)},
        ],
    }
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(manifests, copy, dirs_exist_ok=True)
        Path(copy, "kustomization.yaml").write_text(json.dumps(settings))
        cluster.kubectl("apply", "-k", copy)
    cluster.kubectl("rollout", "status", "statefulset/orc")
