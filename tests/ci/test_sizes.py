"""The small sizes of successive commits add up to the full sizes."""

import subprocess
from pathlib import Path

import pytest

import sizes
from commits import commit

ROOT = Path(__file__).resolve().parents[2]
# The number of successive commits that cover each suite. docs/internals/testing.md states them.
COMMITS = {
    "chaos-pipelines": 3, "chaos-smoke": 3, "git-histories": 100, "histories": 32, "install-ci": 2, "interop": 10,
    "backlogs": 20, "landings": 20, "laws": 50, "sim": 16, "sim-breaks": 32, "test-dashboard": 4, "test-packages": 3,
    "test-kubernetes": 4,
}  # fmt: skip


@pytest.fixture(autouse=True)
def in_the_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)


@pytest.mark.parametrize("suite", sorted(sizes.long_suites(None).keys() - {"contract", "lint"}))
@pytest.mark.parametrize("first", [1, 4_567])
def test_successive_commits_run_each_item_once(suite: str, first: int) -> None:
    parts = [items_of(sizes.long_suites(turn)[suite]) for turn in range(first, first + COMMITS[suite])]
    assert all(parts), "an empty selection would run the whole suite"
    assert sorted(item for part in parts for item in part) == sorted(items_of(sizes.long_suites(None)[suite]))


@pytest.mark.parametrize(
    ("suite", "pattern"),
    [
        ("interop", "tests/interop/{}.test.js"),
        ("test-dashboard", "ui/tests/{}.test.ts"),
        ("test-kubernetes", "tests/kubernetes/test_{}.py"),
        ("test-packages", "tests/packages/test_{}.py"),
    ],
)
def test_the_full_size_names_every_file_of_tests(suite: str, pattern: str) -> None:
    """A file in a subfolder would be in no size."""
    # The tests of scale are measurements, which `npm run test:scale` runs.
    tracked = [path for path in sizes.git("ls-files", pattern.format("*")).splitlines() if "/scale/" not in path]
    named = [pattern.format(name) for name in items_of(sizes.long_suites(None)[suite])]
    assert set(tracked) <= set(named)
    assert tracked


def test_three_commits_generate_requests_for_every_operation() -> None:
    assert {sizes.long_suites(turn)["contract"].variables["PART"] for turn in (7, 8, 9)} == {"1/3", "2/3", "3/3"}


def test_a_shallow_clone_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its number of commits would select the same part for every commit."""
    commit(tmp_path)
    commit(tmp_path)
    subprocess.run(["git", "clone", "--quiet", "--depth=1", tmp_path.as_uri(), tmp_path / "shallow"], check=True)
    monkeypatch.chdir(tmp_path / "shallow")
    with pytest.raises(SystemExit, match="git fetch --unshallow"):
        sizes.sizes(is_full=False)


def items_of(size: sizes.Size) -> list[str | int]:
    match size.variables:
        case {"FROM": int(first), "SEEDS": int(count)} | {"FROM": int(first), "FILES": int(count)}:
            return list(range(first, first + count))
        case {"ONLY": str(names)} | {"FAULT": str(names)}:
            return list(names.split())
        case {"PART": part}:
            return [part]
    return list(range(1, sizes.HISTORY_PARTS + 1))
