"""The JavaScript library in an empty folder, from a packed file and from a git URL."""

import json
import shutil
from pathlib import Path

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

COMMONJS_PROGRAM = """\
import { Client, Worker } from 'orc-client';

export async function double(rows: number): Promise<unknown> {
  const client = new Client();
  const worker = new Worker(client).task<{ rows: number }>('double', (task) => 2 * task.payload.rows);
  await worker.start();
  const id = await client.tasks.schedule({ name: 'Double', action: 'double', payload: { rows } });
  const task = await client.tasks.wait(id);
  await worker.stop();
  await client.close();
  return task.output;
}
// @ts-expect-error
export const wrong = () => new Client({ timeout: 'long' });
"""

JEST_TEST = """\
const { SystemOrchestrator } = require('orc-client');

test('a task completes', async () => {
  const orchestrator = new SystemOrchestrator();
  orchestrator.registerTask('wrap', (task) => ({ given: task.payload }));
  await orchestrator.initialize();
  try {
    const id = await orchestrator.scheduleTask({ name: 'Wrap', type: 'wrap', payload: { rows: [1] } });
    expect((await orchestrator.waitForTask(id)).result).toStrictEqual({ given: { rows: [1] } });
  } finally {
    await orchestrator.shutdown();
  }
}, 120_000);
"""


def test_the_quick_start_runs(project):
    project.follow(*quick_start(PAGE))


def test_the_package_has_the_source_the_types_and_the_licence_and_nothing_else(project, clone):
    package = project.folder / "node_modules/orc-client"
    # The package from git has the folders of the repository.
    paths = (str(path.relative_to(package)) for path in package.rglob("*") if path.is_file())
    files = {path.removeprefix("client/js/") for path in paths}
    code = clone.run("git -C client/js ls-files dist src types ':!src/orchestrator/examples'").split()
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


def test_typescript_compiles_to_commonjs_that_runs(project: Project, tsc: Path, commonjs_tools: Path) -> None:
    project.save("double.ts", COMMONJS_PROGRAM)
    project.run(f"{tsc} --strict --noEmit --target es2022 --module node16 double.ts")
    # With `commonjs`, TypeScript 5 ignores the field `exports`.
    project.run(f"{commonjs_tools}/tsc --strict --skipLibCheck --target es2022 --module commonjs double.ts")
    assert project.run("""node -e 'require("./double.js").double(21).then(console.log)'""") == "42\n"


def test_require_and_import_give_the_same_classes(project: Project) -> None:
    script = 'import("orc-client").then(({ Client }) => assert.equal(Client, require("orc-client").Client))'
    project.run(f"node -e '{script}'")


def test_jest_needs_no_configuration(project: Project, commonjs_tools: Path) -> None:
    project.save("task.test.js", JEST_TEST)
    assert "1 passed" in project.run(f"{commonjs_tools}/jest --no-watchman --cacheDirectory .jest")


@pytest.fixture(scope="module")
def commonjs_tools(clone: Project) -> Path:
    clone.run("npm --prefix tests/packages ci --include=dev --prefer-offline --no-audit --no-fund")
    return clone.folder / "tests/packages/node_modules/.bin"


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
