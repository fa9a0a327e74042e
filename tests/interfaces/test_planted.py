"""Plants breaks and additions in each interface. The comparison must report the breaks and nothing else."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

import commands
import javascript
import openapi
import python
import release
import rust
import shapes


def test_rust_breaks_are_found(crates: dict[str, Any]) -> None:
    api = json.loads(json.dumps(crates["api"]))
    index = api["index"]

    def find(kind: str, name: str) -> Any:
        return next(item for item in index.values() if item["name"] == name and kind in item["inner"])

    def fields(name: str) -> Any:
        return find("struct", name)["inner"]["struct"]["kind"]["plain"]["fields"]

    index["field"] = {"name": "planted", "inner": {"struct_field": {"primitive": "bool"}}}
    index["variant"] = {"name": "Planted", "attrs": [], "inner": {"variant": {"kind": "plain"}}}
    for frozen_or_not in ("StartRun", "AccessStatus"):
        fields(frozen_or_not).append("field")
    for frozen_or_not in ("RunStatus", "AccessMode"):
        find("enum", frozen_or_not)["inner"]["enum"]["variants"].append("variant")
    for name, attributes in (("Closed", []), ("Open", ["non_exhaustive"])):
        index[name] = {**find("struct", "StartRun"), "name": name, "attrs": attributes}
        index[str(api["root"])]["inner"]["module"]["items"].append(name)
    index[str(fields("ErrorBody")[0])]["inner"]["struct_field"] = {"primitive": "u8"}
    find("function", "raw_null")["name"] = "renamed"

    assert set(rust.breaks(rust.describe(crates), rust.describe(crates | {"api": api}))) == {
        "orc_api::StartRun is exhaustive, so it cannot gain `planted`",
        "orc_api::RunStatus is exhaustive, so it cannot gain `Planted`",
        "orc_api::Closed is exhaustive and new: mark it #[non_exhaustive]",
        "`orc_api::ErrorBody::code: String` changed to `orc_api::ErrorBody::code: u8`",
        "`orc_api::raw_null: fn() -> orc_api::Raw` is gone",
    }


def test_javascript_breaks_are_found(released: Path, released_javascript: Any, tmp_path: Path) -> None:
    package = shutil.copytree(released / "client/js", tmp_path / "js")
    edit(package / "src/client/tasks.js", {"async retry(": "async renamed("})
    edit(
        package / "types/client/tasks.d.ts",
        {
            "retry(id": "renamed(id",
            "    action?: string;": "    renamed?: string;",
            "get(id: string, options?: ReadOptions": "get(id: string | number, options?: ReadOptions, more?: 1",
            "wait(id: string, options?:": "wait(id: number, options:",
        },
    )
    assert set(shapes.breaks(released_javascript, javascript.describe(package))) == {
        "run time: new Client().tasks.retry was removed",
        "types: Tasks.retry was removed",
        "types: Tasks.list() argument 1.action was removed",
        "types: Tasks.wait() argument 1 changed from string to number",
        "types: Tasks.wait() argument 2 is now required",
    }


def test_python_breaks_are_found(released: Path, tmp_path: Path) -> None:
    source = shutil.copytree(released / "client/python/src", tmp_path / "src")
    edit(source / "orc/_api/runs.py", {"dedupe: str": "renamed: str", "def handle(": "async def handle("})
    edit(source / "orc/_api/orchestrator.py", {"follow_leader: bool = True": "follow_leader: bool"})
    edit(source / "orc/__init__.py", {'"Priority", "encode_json"': '"Priority",'})
    assert set(python.breaks(released / "client/python/src", source)) == {
        "orc._api.runs.Runs.start(dedupe): Parameter was removed",
        "orc._api.orchestrator.Client.__init__(follow_leader): Parameter is now required",
        "orc._values.encode_json: Public object was removed",
        "Runs.handle changed from `RunHandle[Mode]` to `async RunHandle[Mode]`",
    }


def test_command_breaks_are_found(command_lines: set[str]) -> None:
    def ask(command: str) -> str:
        text = commands.ask(command)
        planted = {
            "orc run -h": text.replace("--input-file", "--renamed"),
            "orc dev -h": text.replace("[OPTIONS]", "[OPTIONS] --port <PORT>"),
            "orc v -h": "",
        }
        return planted.get(command, text)

    assert set(commands.breaks(command_lines, commands.describe(ask))) == {
        "`orc run --input-file VALUE` is gone",
        "orc dev requires --port now",
        "`orc v means version` is gone",
    }


def test_a_removed_flag_breaks_the_releases_that_had_it() -> None:
    def ask(command: str) -> str:
        flag = {"orc repo add -h": "--poll", "orc worker -h": "--one-job"}.get(command)
        return commands.ask(command).replace(flag, "--renamed") if flag else commands.ask(command)

    def breaks_of(version: str) -> set[str]:
        return set(commands.breaks(release.recorded(release.COMMITS[version], "commands"), planted))

    planted = commands.describe(ask)
    assert breaks_of("0.1.0") == set()
    assert breaks_of("0.2.0") == {"`orc repo add --poll VALUE` is gone"}
    assert breaks_of("0.3.0") - breaks_of("0.2.0") == {
        "`orc worker --one-job` is gone",
        "`orc worker --one-job reads ORC_WORKER_ONE_JOB` is gone",
    }


def test_http_breaks_are_found(released: Path) -> None:
    document = json.loads((released / "api/openapi.json").read_text())
    old = openapi.Document(document).describe()
    paths, schemas = document["paths"], document["components"]["schemas"]
    paths["/api/v1/renamed"] = paths.pop("/api/v1/status")
    schemas["Activity"]["properties"]["renamed"] = schemas["Activity"]["properties"].pop("since")
    schemas["Activity"]["properties"]["bucketMs"]["type"] = ["integer", "null"]
    (key,) = schemas["RunStatus"].keys() & {"enum", "x-extensible-enum"}
    schemas["RunStatus"][key] = [*schemas["RunStatus"][key], "planted"]
    schemas["StartRun"]["properties"] |= {"optional": {}, "planted": {}}
    schemas["StartRun"]["properties"]["dedupe"]["maxLength"] = 8
    schemas["StartRun"]["required"] = ["planted"]
    assert set(shapes.breaks(old, openapi.Document(document).describe())) == {
        "GET /api/v1/status was removed",
        "GET /api/v1/activity response 200 (application/json).since was removed",
        "GET /api/v1/activity response 200 (application/json).bucketMs changed from integer to integer | null",
        "POST /api/v1/runs request body (application/json).planted is new and required",
        "POST /api/v1/runs request body (application/json).dedupe now has the maxLength 8",
    }


def test_a_missing_release_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(RuntimeError, match="git fetch --unshallow"):
        release.extract("1" * 40, tmp_path)
    with pytest.raises(RuntimeError, match="does not describe"):
        release.recorded("1" * 40, "rust")


def test_a_missing_tool_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(RuntimeError, match="cargo is missing"):
        release.run(tmp_path / "cargo")


def edit(file: Path, replacements: dict[str, str]) -> None:
    text = file.read_text()
    for old, new in replacements.items():
        assert old in text, f"{file.name} does not contain {old!r}"
        text = text.replace(old, new)
    file.write_text(text)
