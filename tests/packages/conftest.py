"""Tests that the libraries install and run as their manual pages say.

    ORC_BIN=target/debug/orc pytest tests/packages

The tests use the working tree, including uncommitted changes. They need pytest 9, git, npm and cargo, and download
dependencies from the usual registries. ORC_PACKAGES_TARGET names a folder that keeps Cargo's output between runs.
"""

import os
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from nodes import Cluster
from pages import ROOT
from project import URL_ON_PAGES, Project

CACHES = [
    "client/js/node_modules/tool/index.js",
    "client/python/.mypy_cache/orc.json",
    "client/python/src/orc/__pycache__/views.cpython-311.pyc",
]


@pytest.fixture(scope="session")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A bare repository with one commit of the working tree. Its name is unique, also in the caches of tools."""
    folder = tmp_path_factory.mktemp("remote") / f"orc-{uuid.uuid4().hex}"
    # The user's settings could ask for a signature, and a git hook's variables point at the real repository.
    environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    git = ["git", f"--git-dir={folder}", f"--work-tree={ROOT}"]
    author = ["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]
    for command in (
        ["git", "init", "--quiet", "--bare", "--initial-branch=main", str(folder)],
        [*git, "add", "--all"],
        [*git, *author, "commit", "--quiet", "--message=Copy the working tree"],
    ):
        subprocess.run(command, cwd=ROOT, env=environment, check=True, timeout=120)
    return folder


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def clone(tmp_path_factory: pytest.TempPathFactory, repository: Path) -> Project:
    """A checkout in which the packages are built. Like a developer's checkout, it has caches of tools."""
    clone = Project(tmp_path_factory.mktemp("clone"), repository, {})
    clone.run(f"git clone {URL_ON_PAGES} .")
    for cache in CACHES:
        clone.save(cache, "")
    return clone
