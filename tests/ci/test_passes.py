"""Which passes the record of `.ci/run --all` keeps."""

from pathlib import Path

import pytest

from commits import commit
from passes import Passes


@pytest.fixture
def record(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The record of a repository in the current folder, on which the suite `lint` has passed."""
    (tmp_path / "clone").mkdir()
    monkeypatch.chdir(tmp_path / "clone")
    Path("code").write_text("1")
    Path(".gitignore").write_text("target")
    commit(Path.cwd())
    Passes(tmp_path / "record").add("lint", 7)
    return tmp_path / "record"


def test_a_pass_holds_for_the_same_files_in_another_commit(record: Path) -> None:
    commit(Path.cwd())
    Path("target").touch()
    assert Passes(record).seconds == {"lint": 7}


@pytest.mark.parametrize("name", ["code", "new"])
def test_a_pass_does_not_hold_after_an_uncommitted_change(record: Path, name: str) -> None:
    Path(name).write_text("2")
    assert Passes(record).seconds == {}


def test_a_pass_after_an_edit_during_the_run_is_not_recorded(record: Path) -> None:
    passes = Passes(record)
    Path("code").write_text("2")
    passes.add("sim", 9)
    assert Passes(record).seconds == {}
    Path("code").write_text("1")
    passes.add("laws", 9)
    assert Passes(record).seconds == {"lint": 7}


@pytest.mark.parametrize("text", ["", '{"tree": "', "[]"])
def test_a_damaged_record_has_no_pass(record: Path, text: str) -> None:
    record.write_text(text)
    assert Passes(record).seconds == {}
