"""Tests that programs written against any release keep working.

    ORC_BIN=target/debug/orc pytest tests/interfaces

The tests read the working tree. They need git with the commits of the releases, cargo, node and npm.
"""

from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import commands
import javascript
import release
import rust
from shapes import Shape

# These fixtures take longest, so they are computed while the other tests run.
SLOW = {"crates": lambda: rust.document(release.ROOT), "command_lines": lambda: commands.describe(commands.ask)}


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    items.sort(key=lambda test: any(name in SLOW for name in test.fixturenames))


@pytest.fixture(scope="session", autouse=True)
def background(request: pytest.FixtureRequest) -> Iterator[dict[str, Future[Any]]]:
    needed = {name for test in request.session.items for name in test.fixturenames}
    with ThreadPoolExecutor() as pool:
        yield {name: pool.submit(compute) for name, compute in SLOW.items() if name in needed}


@pytest.fixture(scope="session", params=release.COMMITS)
def commit(request: pytest.FixtureRequest) -> str:
    return release.COMMITS[request.param]


@pytest.fixture(scope="session")
def released(commit: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("release")
    release.extract(commit, folder)
    return folder


@pytest.fixture(scope="session")
def released_javascript(released: Path) -> dict[str, Shape]:
    return javascript.describe(released / "client/js")


@pytest.fixture(scope="session")
def crates(background: dict[str, Future[Any]]) -> dict[str, Any]:
    return background["crates"].result()


@pytest.fixture(scope="session")
def command_lines(background: dict[str, Future[Any]]) -> set[str]:
    return background["command_lines"].result()
