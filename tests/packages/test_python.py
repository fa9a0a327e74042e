"""The Python library in a new virtual environment, from a wheel and from a git URL."""

import os
import shlex
import shutil
import sys
from importlib.metadata import distributions

import pytest

from pages import read_page
from project import LICENSE, VERSION, Project, inline_command, quick_start

PAGE = read_page("docs/libraries/python.md")
PYTHON = shlex.quote(sys.executable)

# Mypy reports an unused `ignore`, so the last line fails if the library has no types.
TYPED_PROGRAM = """\
from typing import assert_type

from orc import Orchestrator, OrchestratorSync, task


@task("double")
def double(number: int) -> int:
    return 2 * number


async def schedule(orc: Orchestrator) -> None:
    assert_type((await orc.tasks.schedule(double, 1)).id, str)


assert_type(double(1), int)
assert_type(OrchestratorSync().tasks.schedule(double, 1).id, str)
OrchestratorSync(timeout=[])  # type: ignore[arg-type]
"""


def test_the_quick_start_runs(project):
    project.follow(*quick_start(PAGE))


def test_the_package_has_the_source_and_the_licence_and_nothing_else(project, clone):
    installed = distribution(project)
    # Pip compiles the modules while it installs them, and records no hash for these files.
    files = {str(file) for file in installed.files if file.hash and not file.parts[0].endswith(".dist-info")}
    assert files == set(clone.run("git -C client/python/src ls-files").split())
    assert "orc/py.typed" in files
    assert installed.read_text("licenses/LICENSE") == LICENSE


def test_the_package_has_the_version_of_the_workspace(project):
    assert distribution(project).version == VERSION
    assert project.run("python3 -c 'import orc; print(orc.__version__)'").strip() == VERSION


@pytest.mark.parametrize("project", ["wheel"], indirect=True)
def test_mypy_sees_the_types(project):
    project.save("typed.py", TYPED_PROGRAM)
    project.run(f"{PYTHON} -m mypy --strict --python-executable .venv/bin/python3 typed.py")


@pytest.fixture(scope="module", params=["wheel", "git"])
def project(request, tmp_path_factory, repository, cluster, clone):
    folder = tmp_path_factory.mktemp("python")
    path = f"{folder}/.venv/bin:{os.environ['PATH']}"
    project = Project(folder, repository, {"ORC_ADDR": cluster.urls[0], "PATH": path})
    project.run(f"{PYTHON} -m venv .venv")
    if request.param == "git":
        project.run(inline_command(PAGE, r"pip install .*git\+"))
    else:
        Project(clone.folder, repository, {"PATH": path}).run(inline_command(PAGE, "pip wheel"))
        [wheel] = clone.folder.glob("*.whl")
        shutil.move(wheel, folder)
        project.run(inline_command(PAGE, r"pip install \S+\.whl"))
    return project


def distribution(project):
    [packages] = project.folder.glob(".venv/lib/*/site-packages")
    [installed] = distributions(name="orc-client", path=[str(packages)])
    return installed
