"""The container image, alone and with the two compose files."""

import os
import shutil
import time

import pytest

from pages import ROOT
from systems import PACKAGES, Folder, capture, execute, follow, until

pytestmark = pytest.mark.package("*-image-*.tar.gz")


def test_the_image_runs_a_workflow():
    began = time.monotonic()
    try:
        assert "Completed" in follow("docker", "# Docker", {"": Folder(PACKAGES)})
        print(f"\nimage: {time.monotonic() - began:.1f} s from an empty engine to a completed run")
        assert execute("docker", "exec", "orc", "id", "-u") == "10001\n"
        execute("docker", "stop", "--time", "60", "orc")
        assert execute("docker", "inspect", "--format", "{{.State.ExitCode}}", "orc") == "0\n"
    finally:
        capture("docker", "rm", "--force", "--volumes", "orc")


def test_the_compose_file_forms_a_cluster_of_three(tmp_path):
    follow("docker", "# Docker", {"": Folder(PACKAGES)}, slice(1))
    folders = {name: Folder(tmp_path / name) for name in "abc"}
    for folder in folders.values():
        folder.path.mkdir()
        shutil.copy(ROOT / "deploy/compose/node.yaml", folder.path / "compose.yaml")
    try:
        follow("docker", "## Three machines", folders)
        doctor = "docker compose exec -T node orc --local data doctor || true"
        until("three voters exist", lambda: "3 voters are up" in folders["a"].run(doctor))
        assert "ORC_BOOTSTRAP=\n" in folders["a"].run(
            "docker inspect --format '{{join .Config.Env \"\\n\"}}' $(docker compose ps -q)"
        )
    finally:
        for folder in folders.values():
            folder.run("docker compose down --volumes --timeout 1 || true")


def test_the_docker_demo_survives_the_loss_of_its_leader():
    loaded = follow("docker", "# Docker", {"": Folder(PACKAGES)}, slice(1))
    image = loaded.split()[-1]
    beside_the_engine = ["nsenter", f"--net={os.environ['ORC_TEST_NETWORK']}"]
    assert "docker-demo passed" in execute(*beside_the_engine, "env", f"ORC_IMAGE={image}", f"{ROOT}/docker/demo.sh")
