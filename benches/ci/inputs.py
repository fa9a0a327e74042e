"""The generated and real files of the workloads. Each set is made once, and serves all rounds and programs."""

import functools
import itertools
import os
import random
import shutil
import stat
import string
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from peers.install import FOLDER, ROOT, say

from ci.commands import run
from ci.repository import File, commit

# Jest and its dependencies.
PACKAGES = ROOT / "tests" / "packages"
REAL_FILES_MAX = 1500
LINE_BYTES_MAX = 200


@dataclass(frozen=True)
class Inputs:
    """The methods take the count of the usual size, and multiply it by `scale`."""

    folder: Path
    is_real: bool
    scale: float

    def scaled(self, count: int) -> int:
        return round(count * self.scale)

    def repository(self, count: int) -> Path:
        """A bare repository with one commit of the folder `files`."""
        path = self.folder / f"{count}.git"
        if not path.exists():
            path.mkdir(parents=True)
            run(path, "git", "init", "--quiet", "--bare", "--initial-branch=main")
            commit(path, "main", self._files(count, sources), parent=None)
        return path

    def dependencies(self, count: int) -> Path:
        """A folder that contains the folder `files`."""
        folder = self.folder / f"dependencies-{count}"
        if not folder.exists():
            for file in self._files(count, node_modules):
                path = folder / file.name
                path.parent.mkdir(parents=True, exist_ok=True)
                if stat.S_ISLNK(file.mode):
                    path.symlink_to(file.content.decode())
                else:
                    path.write_bytes(file.content)
                    path.chmod(stat.S_IMODE(file.mode))
        return folder

    def log(self, count: int) -> Path:
        """A file whose lines begin with their numbers, from 0."""
        path = self.folder / f"{count}.log"
        if not path.exists():
            self.folder.mkdir(exist_ok=True)
            lines = itertools.islice(source_lines() if self.is_real else test_lines(), self.scaled(count))
            path.write_bytes(b"".join(b"%d %s\n" % numbered for numbered in enumerate(lines)))
        return path

    def _files(self, count: int, real: Callable[[], list[File]]) -> list[File]:
        count = min(count, REAL_FILES_MAX) if self.is_real else count
        endless = distinct_copies(real()[:count]) if self.is_real else generated_files()
        files = list(itertools.islice(endless, self.scaled(count)))
        say(f"preparing {len(files):,} files with {sum(len(file.content) for file in files) / 1e6:.1f} MB")
        return files


def generated_files() -> Iterator[File]:
    """Files of random hexadecimal lines. Each compresses to about 1 kB."""
    generator = random.Random(1)
    for number in itertools.count():
        name = f"files/{number // 5000}/{number // 100 % 50}/{number}.txt"
        yield File(name, generator.randbytes(864).hex("\n", 32).encode() + b"\n")


def distinct_copies(files: list[File]) -> Iterator[File]:
    """Later copies have a rotated alphabet. They compress like the first one, but share no content with it."""
    letters = string.ascii_lowercase.encode()
    for number in range(len(letters)):
        rotation = bytes.maketrans(letters, letters[number:] + letters[:number])
        for name, content, mode in files:
            yield File(f"files/{number}/{name}", content if stat.S_ISLNK(mode) else content.translate(rotation), mode)


def test_lines() -> Iterator[bytes]:
    generator = random.Random(1)
    for number in itertools.count():
        yield b"test suite_%d::case_%x ... ok (%d ms)" % (
            number // 50,
            generator.getrandbits(16),
            generator.getrandbits(7),
        )


def source_lines() -> Iterator[bytes]:
    lines = (line.rstrip() for file in sources() for line in file.content.splitlines())
    # A worker hides the text after this command.
    short = (line for line in lines if 0 < len(line) <= LINE_BYTES_MAX and b"::add-mask::" not in line)
    return itertools.cycle(line for line in short if line.isascii() and line.decode().isprintable())


@functools.cache
def sources() -> list[File]:
    """The first files of this repository, without those that configure git."""
    names = run(ROOT, "git", "ls-files", "-z").split("\0")
    return read(ROOT, (ROOT / name for name in names if ".git" not in name))


@functools.cache
def node_modules() -> list[File]:
    """The first files of the installed packages. The first call may need the network."""
    folder, lock = FOLDER / "packages", (PACKAGES / "package-lock.json").read_bytes()
    modules, installed = folder / "node_modules", folder / "installed.json"
    if not installed.exists() or installed.read_bytes() != lock:
        say(f"installing the packages of {PACKAGES.relative_to(ROOT)} with npm")
        folder.mkdir(parents=True, exist_ok=True)
        for name in ("package.json", "package-lock.json"):
            shutil.copy(PACKAGES / name, folder)
        run(folder, "npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
        installed.write_bytes(lock)
    return read(modules, modules.rglob("*"))


def read(root: Path, paths: Iterable[Path]) -> list[File]:
    def read_one(path: Path) -> File:
        name = str(path.relative_to(root))
        if path.is_symlink():
            return File(name, os.readlink(path).encode(), stat.S_IFLNK)
        return File(name, path.read_bytes(), stat.S_IFREG | (0o755 if os.access(path, os.X_OK) else 0o644))

    return [read_one(path) for path in sorted(filter(Path.is_file, paths))[:REAL_FILES_MAX]]
