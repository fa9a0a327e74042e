"""Compares two versions of the Python library with Griffe."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import griffe

from release import run

# The package imports its exports lazily, so the list for type checkers can differ from the real one.
PRINT_EXPORTS = "import orc; from orc import *; print(*orc.__all__)"


def breaks(old_source: Path, new_source: Path) -> Iterator[str]:
    old, new = load(old_source), load(new_source)
    for breakage in griffe.find_breaking_changes(old, new):
        if breakage.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE:
            parameter = breakage.old_value or breakage.new_value
            suffix = f"({parameter.name})" if isinstance(parameter, griffe.Parameter) else ""
            yield f"{breakage.obj.path}{suffix}: {breakage.kind.value}"
    old_types, new_types = result_types(old), result_types(new)
    for name, before in old_types.items():
        if new_types.get(name, before) != before:
            yield f"{name} changed from `{before}` to `{new_types[name]}`"


def load(source: Path) -> griffe.Module:
    """Returns a module of all that programs can reach. Griffe would skip the classes in private modules."""
    package = griffe.load("orc", search_paths=[source], try_relative_path=False, allow_inspection=False)
    exports = run(sys.executable, "-B", "-E", "-c", PRINT_EXPORTS, cwd=source).split()
    reachable: dict[str, Any] = {name: package[name].final_target for name in exports if name in package.members}
    reachable |= {f"views.{name}": view for name, view in package["views"].members.items() if view.is_public}
    pending = list(reachable.values())
    while pending:
        for path in result_names(pending.pop()):
            found = package[path.removeprefix("orc.")]
            if found.is_class and not found.is_alias and found not in reachable.values():
                reachable[found.name] = found
                pending.append(found)
    module = griffe.Module("orc")
    module.members.update(reachable)
    for each in reachable.values():
        each.public = True
        constructor = each.all_members.get("__init__")
        if constructor is not None and "connection" in constructor.parameters:
            # Only the library has a `Connection`.
            del package[constructor.canonical_path.removeprefix("orc.")]
    return module


def result_names(item: Any) -> Iterator[str]:
    """Yields the library's names in the types of results and attributes."""
    for member in public_members(item):
        if isinstance(member.annotation, griffe.Expr):
            names = (part for part in member.annotation.iterate(flat=True) if isinstance(part, griffe.ExprName))
            yield from (name.canonical_path for name in names if name.canonical_path.startswith("orc."))


def result_types(module: griffe.Module) -> dict[str, str]:
    """Returns what Griffe does not compare: the type of each result or attribute, and whether it is awaited."""
    types = {}
    for name, item in module.members.items():
        for member in public_members(item):
            decorators = " ".join(f"@{each.value}" for each in member.decorators) if member.is_function else ""
            words = [*re.findall("@operation|@stream", decorators), *member.labels & {"async"}, str(member.annotation)]
            if member.annotation is not None:
                types[f"{name}.{member.name}" if item.is_class else name] = " ".join(words)
    return types


def public_members(item: Any) -> list[Any]:
    members = item.all_members.values() if item.is_class else [item]
    return [member for member in members if member.is_public and not member.is_class]
