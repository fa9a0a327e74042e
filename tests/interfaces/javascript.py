"""Reads the JavaScript library as shapes, both its declarations and its objects at run time."""

import json
import os
from functools import cache
from pathlib import Path

from release import HERE, run
from shapes import Shape


def describe(package: Path) -> dict[str, Shape]:
    install_typescript()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ORC_")}
    # The script ends before optimized code would pay off.
    shapes: dict[str, Shape] = json.loads(run("node", "--no-opt", HERE / "javascript.mjs", package, env=environment))
    return shapes


@cache
def install_typescript() -> None:
    run("npm", "install", "--no-save", "--include=dev", "--prefer-offline", "--no-audit", "--no-fund", cwd=HERE)
