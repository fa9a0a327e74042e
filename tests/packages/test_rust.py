"""The Rust library as a git dependency of a new project."""

import os
import re
import shutil
import tomllib
from pathlib import Path

import pytest

from nodes import Cluster
from pages import read_page
from project import VERSION, Project, commands, quick_start

PAGE = read_page("docs/libraries/rust.md")
[ADD_TLS] = commands(PAGE, "cargo add .*--features tls")
INSTALL = [command for command in commands(PAGE, "cargo add") if command is not ADD_TLS]
TOUR = [example for example in PAGE.examples if example not in [*quick_start(PAGE), *INSTALL, ADD_TLS]]


def test_the_quick_start_runs(project):
    project.follow(*quick_start(PAGE))


def test_the_other_examples_of_the_page_run(project):
    assert any(example.shown_output for example in TOUR)
    project.follow(*TOUR)


def test_the_library_has_the_version_of_the_workspace_and_brings_no_part_of_the_server(project):
    packages = tomllib.loads((project.folder / "Cargo.lock").read_text())["package"]
    found = {package["name"]: package["version"] for package in packages if re.search("^orc-|rocksdb", package["name"])}
    assert found == {"orc-api": VERSION, "orc-client": VERSION}


def test_https_needs_the_feature_tls_and_works_with_it(project, tmp_path):
    program, run = quick_start(PAGE)
    with Cluster(tmp_path, access=True) as cluster:
        access = {"ORC_ADDR": cluster.urls[0], "ORC_CA": str(cluster.ca), "ORC_TOKEN": cluster.admin_token}
        secured = Project(project.folder, project.repository, project.environment | access)
        secured.follow(program)
        assert "needs the feature `tls`" in secured.run(run.text, exit_code=1)
        secured.follow(ADD_TLS, run)


@pytest.fixture(scope="module")
def project(tmp_path_factory, repository, cluster):
    parent = tmp_path_factory.mktemp("rust")
    variables = {
        "ORC_ADDR": cluster.urls[0],
        "CARGO_TARGET_DIR": str(Path(os.environ.get("ORC_PACKAGES_TARGET") or parent / "target").resolve()),
        "CARGO_PROFILE_DEV_DEBUG": "false",
        "CARGO_INCREMENTAL": "0",
    }
    Project(parent, repository, variables).run("cargo new hello")
    project = Project(parent / "hello", repository, variables)
    project.follow(*INSTALL)
    yield project

    # Each run has a new repository, so these files would only pile up.
    project.run("cargo clean -p hello -p orc-client -p orc-api")
    cargo_home = Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo")
    for clone in cargo_home.glob(f"git/*/{repository.name}-*"):
        shutil.rmtree(clone)
