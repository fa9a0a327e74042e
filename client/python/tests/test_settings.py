"""Addresses, tokens, durations and imports. These tests open no connection."""

import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import pytest

import orc
from orc import OrchestratorSync, UsageError
from orc._core.nodes import Nodes
from orc._values import milliseconds


@pytest.mark.parametrize(
    ("address", "is_sent"),
    [
        ("https://orc.invalid", True),
        ("127.0.0.2:1", True),
        ("http://[::1]:1", True),
        ("http://LOCALHOST:1/orc", True),
        ("orc.invalid:1", False),
        ("http://localhost.invalid", False),
        ("http://127.0.0.1.invalid", False),
        ("http://localhost@orc.invalid", False),
        ("http://ann:word@localhost", False),
    ],
)
def test_a_token_goes_only_over_tls_or_to_loopback(address, is_sent):
    nodes = Nodes(address, "secret", None, None)
    assert ("Bearer secret" in nodes.authorization(nodes[0]).values()) == is_sent


def test_arguments_come_before_the_environment(monkeypatch, tmp_path):
    file = tmp_path / "token"
    file.write_text("\ufefffrom-file\n", encoding="utf-8")
    monkeypatch.setenv("ORC_ADDR", " a:1, ,b:2/ ")
    monkeypatch.setenv("ORC_TOKEN_FILE", str(file))
    nodes = Nodes(None, None, None, None)
    assert (nodes[0].url, nodes[1].url, len(nodes), nodes.token) == ("http://a:1", "http://b:2", 2, "from-file")
    monkeypatch.setenv("ORC_TOKEN", "from-variable")
    assert Nodes(None, None, None, None).token == "from-variable"
    assert Nodes(None, None, file, None).token == "from-file"


@pytest.mark.parametrize(
    "settings",
    [
        {"nodes": []},
        {"nodes": "ftp://x"},
        {"nodes": "http://ann:secret@x/?a"},
        {"nodes": "x:port"},
        {"token": ""},
        {"token": "Bearer secret"},
        {"token_file": "orct_" + "secret" * 8},
        {"nodes": "https://orc.invalid", "ca": "no-such-file.pem"},
        {"timeout": "30"},
        {"timeout": -1},
        {"timeout": float("nan")},
    ],
)
def test_a_wrong_setting_fails_at_once_and_shows_no_secret(settings):
    with pytest.raises(UsageError) as raised:
        OrchestratorSync(**settings)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("duration", [120, 120.0, "2m", "120000ms", timedelta(minutes=2)])
def test_a_number_is_a_duration_in_seconds(duration):
    assert milliseconds(duration) == 120_000


@pytest.mark.parametrize(
    ("statement", "expected"),
    [("import orc", []), ("from orc import Worker, task", ["websockets"]), ("from orc import Orchestrator", ["httpx"])],
)
def test_a_dependency_is_imported_only_when_it_is_needed(statement, expected):
    code = f"import sys; {statement}; print(*sorted({{'httpx', 'websockets', 'pydantic'}} & set(sys.modules)))"
    assert subprocess.check_output([sys.executable, "-c", code], text=True, timeout=60).split() == expected


def test_every_export_is_documented():
    assert [name for name in orc.__all__ if not getattr(orc, name).__doc__] == []


def test_the_version_is_that_of_the_package():
    assert f'\nversion = "{orc.__version__}"\n' in (Path(__file__).parents[1] / "pyproject.toml").read_text()
