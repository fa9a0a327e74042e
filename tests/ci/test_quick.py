"""Which crates `make quick` checks, and whether it and the simulation share the build of the tests."""

import subprocess
from pathlib import Path

import pytest

import quick
from commits import commit

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture(scope="module")
def crates() -> list[quick.Crate]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(ROOT)
        return quick.workspace_crates()


@pytest.mark.parametrize(
    ("files", "names"),
    [
        (["domain/src/apply.rs", "domain/Cargo.toml"], {"orc-domain"}),
        (["node/commit/src/lib.rs"], {"orc-commit"}),
        (["node/src/lib.rs", "tests/simulation/src/main.rs"], {"orc-node", "orc-simulation"}),
        (["README.md", "domain.md", "docs/domain/a.md"], set()),
    ],
)
def test_a_file_belongs_to_the_innermost_crate(crates: list[quick.Crate], files: list[str], names: set[str]) -> None:
    assert {crate.name for crate in quick.changed_crates(files, crates)} == names


def test_a_new_version_of_a_dependency_changes_every_crate(crates: list[quick.Crate]) -> None:
    assert quick.changed_crates(["Cargo.lock"], crates) == crates


def test_the_simulation_is_linted_with_its_feature(crates: list[quick.Crate]) -> None:
    (command,) = quick.commands_for(quick.changed_crates(["tests/simulation/src/main.rs"], crates))
    assert command[-1] == "lint-simulation"


def test_new_moved_and_staged_files_count_as_changed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    subprocess.run("echo ignored >.gitignore; seq 9 >old; touch same edited", shell=True, check=True)
    commit(tmp_path)
    subprocess.run("git mv old moved; echo more >edited; touch 'a new é' ignored", shell=True, check=True)
    assert sorted(quick.changed_files("HEAD")) == ["a new é", "edited", "moved", "old"]
    with pytest.raises(SystemExit, match="the changed crates are unknown"):
        quick.changed_files("no-such-commit")


@pytest.mark.parametrize(
    "selection",
    [
        "--package=orc-simulation --package=orc-services --features=orc-node/integrations",
        "--workspace --exclude=orc-benches --features=orc-simulation/simulation",
    ],
    ids=["quick", "simulation"],
)
def test_the_dependencies_have_the_features_of_make_test(selection: str) -> None:
    """With one other feature, Cargo would compile that dependency and everything above it a second time."""
    of_tests = dependencies("--features=orc-node/integrations")
    names = {line.split()[0] for line in of_tests}
    assert {"tokio", "openraft"} <= names
    assert {line for line in dependencies(selection) - of_tests if line.split()[0] in names} == set()


def dependencies(selection: str) -> set[str]:
    command = ["cargo", "tree", "--locked", "--no-default-features", "--prefix=none", "--format={p} {f}"]
    lines = subprocess.check_output([*command, *selection.split()], cwd=ROOT, text=True).splitlines()
    return {line.removesuffix(" (*)") for line in lines if line and not line.startswith("orc-")}
