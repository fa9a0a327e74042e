"""One Kubernetes serves all tests. With ORC_KUBERNETES, they use the one that `make kubernetes` runs."""

import os
import re
import secrets
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

import boot
import host
import images
from chart import Release
from cluster import Kubernetes


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[Kubernetes]:
    if folder := os.environ.get("ORC_KUBERNETES"):
        yield Kubernetes(Path(folder))
        return
    if (lack := host.lack()) and os.environ.get("CI") != "true":
        pytest.skip(lack)
    with boot.running() as kubernetes:
        images.load_orc(kubernetes, Path(os.environ["ORC_BIN"]))
        images.load_user_images(kubernetes)
        yield kubernetes


@pytest.fixture
def namespace(kubernetes: Kubernetes, request: pytest.FixtureRequest) -> Iterator[str]:
    name = re.sub("[^a-z]+", "-", request.node.name)[5:25].strip("-") + "-" + secrets.token_hex(2)
    with kubernetes.namespace(name):
        yield name


@pytest.fixture
def release(kubernetes: Kubernetes, namespace: str) -> Iterator[Release]:
    """A release of the chart that is not installed yet."""
    release = Release(kubernetes, namespace)
    kubernetes.namespaces.append(release.jobs_namespace)
    yield release
    kubernetes.namespaces.remove(release.jobs_namespace)
    kubernetes.run("kubectl", "delete", "namespace", release.jobs_namespace, "--ignore-not-found", "--wait=false")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the pods, warnings and logs to the report of a failure."""
    report = yield
    kubernetes = getattr(item, "funcargs", {}).get("kubernetes")
    if report.failed and report.when != "teardown" and isinstance(kubernetes, Kubernetes):
        report.sections += [(f"namespace {name}", kubernetes.describe(name)) for name in kubernetes.namespaces]
    return report
