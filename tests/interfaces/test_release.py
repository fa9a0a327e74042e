"""Compares each interface of the working tree with each release."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

import commands
import javascript
import openapi
import python
import rust
import shapes
from release import ROOT, recorded

DECISION = "docs/internals/decisions/047-released-interfaces-only-grow.md"
SHOWN_MAX = 40


def test_rust_programs_keep_compiling(commit: str, crates: dict[str, Any]) -> None:
    assert_none(
        commit,
        rust.breaks(recorded(commit, "rust"), rust.describe(crates)),
        "Restore each released item. Put a new field into a #[non_exhaustive] wrapper, or behind a builder method.",
    )


def test_javascript_programs_keep_working(commit: str, released_javascript: dict[str, shapes.Shape]) -> None:
    assert_none(
        commit,
        shapes.breaks(released_javascript, javascript.describe(ROOT / "client/js")),
        "Restore each item in client/js/src, make new arguments optional, and run `npm run fix` in client/js.",
    )


def test_python_programs_keep_working(commit: str, released: Path) -> None:
    assert_none(
        commit,
        python.breaks(released / "client/python/src", ROOT / "client/python/src"),
        "Restore each item. Add a new argument or field at the end, with a default.",
    )


def test_commands_and_flags_keep_working(commit: str, command_lines: set[str]) -> None:
    assert_none(
        commit,
        commands.breaks(recorded(commit, "commands"), command_lines),
        "Restore each command or flag, and make new ones optional. Keep an abbreviation with #[command(alias = …)].",
    )


def test_http_callers_keep_working(commit: str, released: Path) -> None:
    old, new = (openapi.Document(json.loads((tree / "api/openapi.json").read_text())) for tree in (released, ROOT))
    assert_none(
        commit,
        shapes.breaks(old.describe(), new.describe()),
        "Restore each route or field in api/src, make new inputs optional, and regenerate api/openapi.json.",
    )


def assert_none(commit: str, breaks: Iterable[str], advice: str) -> None:
    if found := sorted(set(breaks)):
        title = f"Changes that are not compatible with release {commit:.7} ({len(found)}):"
        lines = [title, *(f"  {each}" for each in found[:SHOWN_MAX]), advice, f"See {DECISION}."]
        pytest.fail("\n".join(lines), pytrace=False)
