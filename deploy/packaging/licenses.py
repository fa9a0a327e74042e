"""Prints the license texts of the libraries in `orc`. A text that several libraries share is printed once."""

import json
import re
import subprocess
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LICENSE_FILE = re.compile(r"licen[sc]e|copying|notice|unlicense", re.IGNORECASE)


def cargo(*arguments: str) -> str:
    return subprocess.run(
        ["cargo", *arguments, "--locked"], cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True
    ).stdout


def license_files(name: str, folder: Path) -> list[Path]:
    # A `-sys` crate contains the source of a C library, which has its own license.
    patterns = ["*", "*/*", "*/lib/*"] if name.endswith("-sys") else ["*"]
    paths = sorted(path for pattern in patterns for path in folder.glob(pattern))
    return [path for path in paths if path.is_file() and LICENSE_FILE.match(path.name)]


def main() -> None:
    tree = cargo("tree", "-p", "orc-node", "--edges", "normal,no-proc-macro", "--prefix", "none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    users: dict[str, list[str]] = defaultdict(list)
    for package in json.loads(cargo("metadata", "--format-version", "1"))["packages"]:
        name, version = package["name"], package["version"]
        if package["source"] and (name, f"v{version}") in linked:
            files = license_files(name, Path(package["manifest_path"]).parent)
            texts = {path.read_text(errors="replace").strip() for path in files}
            for text in sorted(texts) or [f"License: {package['license']}"]:
                users[text].append(f"{name} {version}")
    users[(ROOT / "ui/dist/licenses.txt").read_text().strip()].append("the dashboard")
    for text, names in users.items():
        print("=" * 80, f"Used by {', '.join(names)}:", "", text, "", sep="\n")


if __name__ == "__main__":
    main()
