"""How a build finds its commit. A small workspace with the layout of this one calls the real macro."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
FILES = {
    "Cargo.toml": """
        [workspace]
        resolver = "3"
        members = ["node"]
        package = { version = "1.0.0", edition = "2024", rust-version = "1.100", license = "MIT", publish = false }
        lints = {}
    """,
    "node/Cargo.toml": """
        package = { name = "small", edition = "2024" }
        dependencies = { orc-commit = { path = "commit" } }
    """,
    "node/src/main.rs": 'fn main() { print!("{}", orc_commit::hash!().unwrap_or("none")) }',
    "node/src/lib.rs": "",
    "node/tests/outer.rs": 'const _: &str = env!("CARGO_BIN_EXE_small");',
}


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("CARGO_TARGET_DIR", "target")
    monkeypatch.setenv("CARGO_HOME", str(tmp_path / "cargo"))
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.delenv("ORC_BUILD_COMMIT", raising=False)
    folder = tmp_path / "a checkout"
    shutil.copytree(ROOT / "node/commit", folder / "node/commit")
    shutil.copy(ROOT / ".gitattributes", folder)
    for name, text in FILES.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    run(folder, "git init && git add .")
    return folder


def run(folder: Path, command: str) -> str:
    return subprocess.check_output(command, shell=True, cwd=folder, text=True, timeout=300).strip()


def commit(folder: Path) -> str:
    run(folder, "git -c user.name=Ann -c user.email=ann@example.com commit --allow-empty --message Change")
    return run(folder, "git rev-parse HEAD")


def compiled_kinds(folder: Path) -> set[str]:
    messages = map(json.loads, run(folder, "cargo build --test outer --message-format json").splitlines())
    return {message["target"]["kind"][0] for message in messages if message.get("fresh") is False}


def test_a_new_commit_compiles_only_the_binary(checkout: Path) -> None:
    commit(checkout)
    run(checkout, "git pack-refs --all")
    assert compiled_kinds(checkout) == {"proc-macro", "lib", "bin", "test"}
    assert compiled_kinds(checkout) == set()
    second = commit(checkout)
    assert compiled_kinds(checkout) == {"bin"}
    assert run(checkout, "target/debug/small") == second


def test_a_worktree_has_its_own_commit(checkout: Path, tmp_path: Path) -> None:
    commit(checkout)
    run(checkout, "git worktree add ../other")
    for _ in range(2):
        assert commit(tmp_path / "other") == run(tmp_path / "other", "cargo run")


def test_an_installation_from_git_has_the_chosen_commit(checkout: Path, tmp_path: Path) -> None:
    first = commit(checkout)
    commit(checkout)
    run(tmp_path, f"cargo install --git {checkout.as_uri()} --rev {first} --root . small")
    assert run(tmp_path, "bin/small") == first


def test_copied_source_never_takes_the_commit_of_the_repository_around_it(checkout: Path) -> None:
    archived, copy = commit(checkout), checkout / "copy"
    run(checkout, "git archive --prefix copy/ HEAD | tar --extract")
    commit(checkout)
    assert run(copy, "cargo run") == archived
    shutil.copy(checkout / "node/commit/archived", copy / "node/commit")
    assert run(copy, "cargo run") == "none"
    assert run(copy, "ORC_BUILD_COMMIT=0123abc cargo run") == "0123abc"
