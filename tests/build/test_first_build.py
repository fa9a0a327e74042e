"""How a first build gets RocksDB, and how it stops if a compiler is missing."""

import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def run(*command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | variables
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=400, check=False)


def path_with(folder: Path, scripts: dict[str, str]) -> str:
    for name, script in scripts.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    return f"{folder}:{os.environ['PATH']}"


# Keeps a test from compiling RocksDB for minutes.
REFUSES_UNITS = f'case "$*" in *unit-*) echo "asked for $1" >&2; exit 1;; esac; exec {shutil.which("g++")} "$@"'


def test_two_builds_install_the_prebuilt_library_once_and_a_release_ignores_it(tmp_path: Path) -> None:
    variables = {"ORC_CACHE": str(tmp_path / "a cache"), "PATH": path_with(tmp_path, {"g++": REFUSES_UNITS})}
    with ThreadPoolExecutor() as pool:
        first, second = pool.map(lambda _: run("tools/rocksdb.sh", **variables), range(2))
    messages = first.stderr + second.stderr
    assert "/prebuilt-" in first.stdout, messages
    assert second.stdout == first.stdout
    assert messages.count("installing RocksDB") == 1
    assert "asked for -O2" in run("tools/rocksdb.sh", "optimized", **variables).stderr


def test_a_failed_download_leads_to_the_sources_and_a_failed_build_is_not_cached(tmp_path: Path) -> None:
    path = path_with(tmp_path, {"g++": REFUSES_UNITS, "micromamba": "exit 1"})
    done = run("tools/rocksdb.sh", ORC_CACHE=str(tmp_path), PATH=path)
    assert "the prebuilt RocksDB cannot be used" in done.stderr
    assert "asked for -O0" in done.stderr
    assert done.returncode != 0
    assert (done.stdout, list(tmp_path.rglob("complete"))) == ("", [])


def test_cargo_stops_early_and_names_a_missing_compiler(tmp_path: Path) -> None:
    for name in ("apt-get", "bash", "cargo", "cc", "dirname", "id", "ld", "rustc", "uname"):
        if program := shutil.which(name):
            (tmp_path / name).symlink_to(program)
    done = run("cargo", "build", "--jobs=2", PATH=str(tmp_path), CARGO_TARGET_DIR=str(tmp_path / "target"))
    assert done.returncode != 0
    assert "the build needs g++" in done.stderr
    assert done.stderr.count("Compiling") < 20
