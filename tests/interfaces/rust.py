"""Describes the public items of the Rust library, one a line, from the JSON output of rustdoc."""

import json
import os
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from release import run

# A line with this mark lists all fields or variants that a program must name, so it changes with any addition.
EXHAUSTIVE = " is exhaustive: "
IMPLEMENTS = " implements "
TLS = "[tls] "
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def document(workspace: Path) -> dict[str, Any]:
    """Returns rustdoc's output for `api`, for `client`, and for the client with the feature `tls`."""
    # RUSTC_BOOTSTRAP allows JSON on a stable toolchain. It also reruns build scripts, hence the separate folder.
    target = workspace / os.environ.get("CARGO_TARGET_DIR", "target") / "interfaces"
    environment = os.environ | {
        "CARGO_PROFILE_DEV_DEBUG": "false",
        "CARGO_PROFILE_DEV_OPT_LEVEL": "0",
        "RUSTC_BOOTSTRAP": "orc_api,orc_client",
        "RUSTDOCFLAGS": "-Z unstable-options --output-format json",
    }
    cargo = ("cargo", "doc", "--locked", "--no-deps", "--lib", f"--target-dir={target}", "--package=orc-client")

    def take(crate: str) -> Any:
        file = target / "doc" / f"{crate}.json"
        text = file.read_text()
        file.unlink()  # so that no later run can read an outdated file
        return json.loads(text)

    run(*cargo, "--package=orc-api", cwd=workspace, env=environment, timeout_s=1800)
    crates = {"api": take("orc_api"), "client": take("orc_client")}
    run(*cargo, "--features=tls", cwd=workspace, env=environment, timeout_s=1800)
    return crates | {"tls": take("orc_client")}


def describe(crates: dict[str, Any]) -> set[str]:
    api, client, tls = (Crate(crates[name]).lines() for name in ("api", "client", "tls"))
    return api | client | {TLS + line for line in tls - client}


def breaks(old_lines: set[str], new_lines: set[str]) -> Iterator[str]:
    old, new = facts(old_lines), facts(new_lines)
    added = {subject(line): line for line in new - old}
    for line in old - new:
        if line.removeprefix(TLS) in new:
            continue
        successor = added.pop(subject(line), None)
        if successor and EXHAUSTIVE in line:
            before, after = (set(each.split(EXHAUSTIVE)[1].split()) for each in (line, successor))
            yield from (f"{subject(line)}, so it cannot gain `{name}`" for name in after - before)
            yield from (f"{subject(line)}, so it cannot lose `{name}`" for name in before - after)
        else:
            yield f"`{line}` " + (f"changed to `{successor}`" if successor else "is gone")
    for line in added.values():
        if EXHAUSTIVE in line and TLS + line not in old:
            yield f"{subject(line)} and new: mark it #[non_exhaustive]"


def facts(lines: set[str]) -> set[str]:
    """Splits each list of traits, since such a list may grow."""
    parts = (line.partition(IMPLEMENTS) for line in lines)
    return {name + mark + trait for name, mark, traits in parts for trait in traits.split(" + ")}


def subject(line: str) -> str:
    return line.partition(": ")[0]


class Crate:
    def __init__(self, root: Any) -> None:
        self.root = root

    def lines(self) -> set[str]:
        (module,) = self.items([self.root["root"]])
        return set(self.item(module["name"], module))

    def items(self, ids: list[int | None]) -> list[Any]:
        return [self.root["index"][str(each)] for each in ids if str(each) in self.root["index"]]

    def children(self, path: str, ids: list[int | None]) -> Iterator[str]:
        for child in self.items(ids):
            if (use := child["inner"].get("use")) is None:
                yield from self.item(f"{path}::{child['name']}", child)
            elif targets := self.items([use["id"]]):
                yield from self.item(path if use["is_glob"] else f"{path}::{use['name']}", targets[0])
            else:
                yield f"{path}::{use['name']}: use {self.name(use['id'])}"

    def item(self, path: str, item: Any) -> Iterator[str]:
        ((kind, inner),) = item["inner"].items()
        match kind:
            case "module":
                yield from self.children(path, inner["items"])
            case "struct" | "enum" | "variant":
                yield from self.data_type(path, kind, inner, "non_exhaustive" in item["attrs"])
            case "trait":
                required = sorted(each["name"] for each in self.items(inner["items"]) if is_required(each))
                yield f"{path}: trait{self.text(inner['generics'])}: {self.bounds(inner['bounds'])} needs {required}"
                if inner["is_dyn_compatible"]:
                    yield f"{path} is dyn compatible"
                yield from self.children(path, inner["items"])
            case "function":
                words = "".join(f"{word} " for word in ("async", "unsafe") if inner["header"][f"is_{word}"])
                yield f"{path}: {words}fn{self.text(inner['generics'])}{self.text(inner['sig'])}"
                if inner["header"]["is_const"]:
                    yield f"{path} is const"
            case "struct_field":
                yield f"{path}: {self.text(inner)}"
            case "constant" | "static" | "assoc_const" | "type_alias" | "assoc_type":
                yield f"{path}: {kind}{self.text(inner.get('generics'))} {self.text(inner['type'])}"
            case _:
                raise NotImplementedError(f"{path} is a {kind}: add that to tests/interfaces/rust.py")

    def data_type(self, path: str, kind: str, inner: Any, may_grow: bool) -> Iterator[str]:
        match inner.get("kind"):
            case None:
                form, ids, has_private = "", inner["variants"], inner["has_stripped_variants"]
            case {"plain": fields} | {"struct": fields}:
                form, ids, has_private = "", fields["fields"], fields["has_stripped_fields"]
            case {"tuple": ids}:
                form, has_private = "", None in ids
            case _:
                form, ids, has_private = "unit ", [], False
        yield from self.children(path, ids)
        yield from self.implementations(path, inner.get("impls", []))
        if kind == "variant" and not may_grow and "struct" not in inner["kind"]:
            # New unit and tuple variants may be exhaustive: other crates could not build them otherwise.
            yield f"{path}: {form}variant" + (f" of {len(ids)}" if ids else "")
            return
        yield f"{path}: {kind}{self.text(inner.get('generics'))}"
        if not may_grow and not has_private:
            yield path + EXHAUSTIVE + (" ".join(sorted(each["name"] for each in self.items(ids))) or f"({form}empty)")

    def implementations(self, path: str, ids: list[int | None]) -> Iterator[str]:
        traits = defaultdict(set)
        for block in (each["inner"]["impl"] for each in self.items(ids)):
            if block["blanket_impl"] or block["is_negative"]:
                continue
            generics = "" if block["is_synthetic"] else self.text(block["generics"], lifetimes=False)
            if block["trait"] is None:
                yield from self.children(path + generics, block["items"])
            elif (trait := self.text(block["trait"])) not in UNSTABLE_TRAITS:
                traits[self.text(block["for"]) + (generics and f" for{generics}")].add(trait)
                types = [each["id"] for each in self.items(block["items"]) if "assoc_type" in each["inner"]]
                yield from self.children(f"{path} as {trait}", types)
        for implementor, names in traits.items():
            yield f"{path} as {implementor}{IMPLEMENTS}{' + '.join(sorted(names))}"

    def text(self, node: Any, lifetimes: bool = True) -> str:
        """Writes a type or a part of one, without the names of arguments."""
        match node:
            case None | str():
                return node or ""
            case list():
                return ", ".join(map(self.text, node))
            case {"id": item_id, "args": arguments}:
                return self.name(item_id) + self.text(arguments)
            case {"args": arguments, "constraints": constraints}:
                return f"<{self.text(arguments + constraints)}>" if arguments or constraints else ""
            case {"params": parameters, "where_predicates": predicates}:
                kept = [each for each in parameters if lifetimes or "lifetime" not in each["kind"]]
                named = [each for each in kept if not each["name"].startswith("impl ")]
                return f"<{self.text(named + predicates)}>" if named or predicates else ""
            case {"name": name, "kind": {"type": {"bounds": bounds, "default": default}}}:
                bounded = f"{name}: {self.bounds(bounds)}" if bounds else str(name)
                return f"{bounded} = {self.text(default)}" if default else bounded
            case {"name": str(name), "kind": {"lifetime": {"outlives": outlives}}}:
                return ": ".join([name, *outlives])
            case {"type": bounded, "bounds": bounds}:
                return f"{self.text(bounded)}: {self.bounds(bounds)}"
            case {"name": name, "binding": binding}:
                return f"{name} = {self.text(binding)}"
            case {"inputs": inputs, "output": output}:
                types = [each[1] if isinstance(each, list) else each for each in inputs]
                return f"({self.text(types)})" + (f" -> {self.text(output)}" if output else "")
            case {"lifetime": lifetime, "is_mutable": is_mutable, "type": target}:
                return "&" + (f"{lifetime} " if lifetime else "") + ("mut " if is_mutable else "") + self.text(target)
            case {"name": name, "self_type": owner}:
                return f"{self.text(owner)}::{name}"
            case {"trait": trait}:
                return ("?" if node.get("modifier") == "maybe" else "") + self.text(trait)
            case {"traits": traits, "lifetime": lifetime}:
                return f"dyn {self.bounds([*traits, lifetime])}"
            case {"impl_trait": bounds}:
                return f"impl {self.bounds(bounds)}"
            case {"use": captured}:
                return f"use<{self.text(captured)}>"
            case {"sig": signature}:
                return f"fn{self.text(signature)}"
            case {"tuple": items}:
                return f"({self.text(items)})"
            case {"slice": item}:
                return f"[{self.text(item)}]"
            case {"type": item, "len": length}:
                return f"[{self.text(item)}; {length}]"
            case dict() if len(node) == 1:
                return self.text(*node.values())
        raise NotImplementedError(f"rustdoc wrote an unknown form: add it to tests/interfaces/rust.py: {node}")

    def bounds(self, bounds: list[Any]) -> str:
        return " + ".join(sorted(self.text(bound) for bound in bounds if bound))

    def name(self, item_id: int) -> str:
        """Leaves out the modules, because an item may move between private ones."""
        path: list[str] = self.root["paths"][str(item_id)]["path"]
        is_plain = len(path) == 1 or path[0] in ("core", "alloc", "std")
        return path[-1] if is_plain else f"{path[0].removesuffix('_core')}::{path[-1]}"


def is_required(trait_item: Any) -> bool:
    ((kind, inner),) = trait_item["inner"].items()
    return not inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]
