"""Makes each test a scenario for all drivers, and provides the clusters that the scenarios share."""

import inspect
import traceback
from collections.abc import Iterator
from typing import Any

import pytest

from driver_process import DRIVER_NAMES
from nodes import Cluster
from scenario import Library, play

# Long enough that only a worker's own messages keep an attempt or end it, however slow the machine is.
SETTINGS = {"cluster.components.disconnectGrace": "10m", "cluster.tasks.cancelGrace": "10m"}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--driver", action="append", choices=DRIVER_NAMES, help="a driver to test (default: all)")


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool:
    """Calls a test once for each library, each time with a `Scenario` in place of the fixture `scenario`."""
    test = pyfuncitem.function
    fixtures: dict[str, Any] = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
    libraries = fixtures.pop("scenario")
    failures = play(lambda scenario: test(scenario=scenario, **fixtures), libraries)
    if failures:
        reports = [f"[{driver}] {''.join(traceback.format_exception(error))}" for driver, error in failures.items()]
        pytest.fail("\n".join([", ".join(failures), *reports]), pytrace=False)
    return True


@pytest.fixture(scope="session", name="scenario")
def libraries(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Library]]:
    folder = tmp_path_factory.mktemp("drivers")
    libraries = [Library(driver, folder) for driver in pytestconfig.getoption("driver") or DRIVER_NAMES]
    yield libraries
    for library in libraries:
        library.stop_client()


@pytest.fixture(scope="session")
def single(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One node that no scenario kills."""
    with Cluster(tmp_path_factory.mktemp("single"), settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One node with access on."""
    with Cluster(tmp_path_factory.mktemp("secured"), access=True, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def shared_trio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("trio"), size=3, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def trio(shared_trio: Cluster) -> Cluster:
    """Three ready nodes. A scenario may kill them."""
    shared_trio.heal()
    return shared_trio
