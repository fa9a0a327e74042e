"""The JavaScript library in an empty folder, from a packed file and from a git URL."""

import json
import shutil

import pytest

from pages import ROOT, read_page
from project import LICENSE, VERSION, Project, inline_command, quick_start

PAGE = read_page("docs/libraries/javascript.md")
TYPESCRIPT = json.loads((ROOT / "client/js/package.json").read_text())["devDependencies"]["typescript"]

# The compiler reports an unused `@ts-expect-error`, so the last line fails if the types are `any`.
TYPED_PROGRAM = """\
import { Client, SystemOrchestrator, TaskPriority, Worker, type Task } from 'orc-client';

const client = new Client();
new Worker(client).task<{ rows: number }>('double', (task) => 2 * task.payload.rows);
const id: string = await new SystemOrchestrator().scheduleTask({ name: 'A', priority: TaskPriority.HIGH });
export const task: Task = await client.tasks.wait(id);
// @ts-expect-error
new Worker(client, { slots: 'many' });
"""


def test_the_quick_start_runs(project):
    project.follow(*quick_start(PAGE))


def test_the_package_has_the_source_the_types_and_the_licence_and_nothing_else(project, clone):
    package = project.folder / "node_modules/orc-client"
    # The package from git has the folders of the repository.
    paths = (str(path.relative_to(package)) for path in package.rglob("*") if path.is_file())
    files = {path.removeprefix("client/js/") for path in paths}
    code = clone.run("git -C client/js ls-files src types ':!src/orchestrator/examples'").split()
    assert files == {*code, "package.json", "README.md", "LICENSE"}
    assert (package / "LICENSE").read_text() == LICENSE


def test_the_package_has_the_version_of_the_workspace_and_no_dependencies(project):
    packages = json.loads((project.folder / "package-lock.json").read_text())["packages"]
    versions = {path: package["version"] for path, package in packages.items() if path}
    assert versions == {"node_modules/orc-client": VERSION}


def test_strict_typescript_sees_the_types(project, tsc):
    """The project has no `@types/node`, like one for browsers."""
    project.save("typed.mts", TYPED_PROGRAM)
    project.run(f"{tsc} --strict --noEmit --target es2022 --module nodenext typed.mts")


@pytest.fixture(scope="module", params=["file", "git"])
def project(request, tmp_path_factory, repository, cluster, clone):
    project = Project(tmp_path_factory.mktemp("javascript"), repository, {"ORC_ADDR": cluster.urls[0]})
    # Without a package.json, npm would install into a parent folder that has one.
    project.run("npm init --yes")
    if request.param == "git":
        project.run(inline_command(PAGE, r"npm install git\+"))
    else:
        clone.run(f"cd client/js && {inline_command(PAGE, 'npm pack')}")
        [packed] = clone.folder.glob("client/js/*.tgz")
        shutil.move(packed, project.folder)
        project.run(inline_command(PAGE, r"npm install \S+\.tgz"))
    return project


@pytest.fixture(scope="module")
def tsc(tmp_path_factory, repository):
    tools = Project(tmp_path_factory.mktemp("typescript"), repository, {})
    tools.run(f"npm install --prefix . --prefer-offline typescript@{TYPESCRIPT}")
    return tools.folder / "node_modules/.bin/tsc"
