"""Installs the packages on clean systems, and uses them with the commands of the manual.

    ORC_PACKAGES=target/dist tools/with_docker.sh pytest tests/install

A test is skipped if its package is missing. ORC_BIN_BEFORE names the program of an earlier release, for the upgrade.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from systems import IMAGE, NETWORK, PACKAGES, Machine, build_image, execute


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "package(pattern): the test needs a package with this file name")


def pytest_runtest_setup(item: pytest.Item) -> None:
    if "ORC_TEST_IMAGE" not in os.environ:
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)("needs the engine of tools/with_docker.sh")
    for marker in item.iter_markers("package"):
        if not any(PACKAGES.glob(marker.args[0])):
            pytest.skip(f"{marker.args[0]} was not built")


@pytest.fixture(scope="session")
def debian() -> None:
    build_image(IMAGE, "bubblewrap", "git")
    execute("docker", "network", "create", "--subnet", "10.0.0.0/24", "--gateway", "10.0.0.254", NETWORK)


@pytest.fixture
def machines(debian: None) -> Iterator[Callable[[int], list[Machine]]]:
    with ExitStack() as cleanup:

        def boot(count: int) -> list[Machine]:
            started = []
            for number in range(1, count + 1):
                started.append(Machine(number))
                cleanup.callback(started[-1].remove)
            for machine in started:
                machine.boot()
            return started

        yield boot
