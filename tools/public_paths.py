#!/usr/bin/env python3
"""Writes a Rust program that names every public path of a release, for tests/repo/public_paths/.

    RUSTC_BOOTSTRAP=1 cargo rustdoc --lib -- -Z unstable-options --output-format json --document-hidden-items
    tools/public_paths.py target/doc/raftkv.json >tests/repo/public_paths/COMMIT.rs

The program imports each item and variant, and names each field and method. Rust cannot name the members of
what has type parameters without inferring those, so these are left out. The types in the signatures of
`raftkv::client` are frozen, so the program matches them exhaustively.
"""

import json
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Item = dict[str, Any]

HEAD = """\
//! Every public path of a release. tools/public_paths.py has written this file; it never changes.

#![allow(dead_code, unused_imports, unreachable_patterns, deprecated, clippy::all)]

fn any<T>() -> T {
    unreachable!("this program is only compiled")
}
"""


def kind_of(item: Item) -> tuple[str, Any]:
    inner: Item = item["inner"]
    return next(iter(inner.items()))


def has_type_parameters(item: Item) -> bool:
    parameters = kind_of(item)[1].get("generics", {"params": []})["params"]
    return any("lifetime" not in parameter["kind"] for parameter in parameters)


def referenced(value: object) -> Iterator[int]:
    if isinstance(value, dict):
        if "resolved_path" in value:
            yield value["resolved_path"]["id"]
        value = list(value.values())
    if isinstance(value, list):
        for part in value:
            yield from referenced(part)


class Crate:
    def __init__(self, document: Item) -> None:
        self.index: dict[int, Item] = {int(key): item for key, item in document["index"].items()}
        self.paths = dict(self.below(self.index[document["root"]], "raftkv"))

    def below(self, module: Item, path: str) -> Iterator[tuple[str, Item]]:
        for child in (self.index[key] for key in module["inner"]["module"]["items"]):
            kind, inner = kind_of(child)
            name, item = (inner["name"], self.index[inner["id"]]) if kind == "use" else (child["name"], child)
            if kind == "use" and inner["is_glob"]:
                yield from self.below(item, path)
                continue
            yield f"{path}::{name}", item
            if kind_of(item)[0] == "module":
                yield from self.below(item, f"{path}::{name}")

    def parts(self, item: Item) -> list[Item]:
        """The variants of an enum, or the public fields of a struct or a variant."""
        kind, inner = kind_of(item)
        if kind == "enum":
            keys = inner["variants"]
        elif kind in ("struct", "variant") and isinstance(inner["kind"], dict):
            fields = next(iter(inner["kind"].values()))
            keys = fields["fields"] if isinstance(fields, dict) else fields
        else:
            keys = []
        return [self.index[key] for key in keys if key is not None]

    def methods(self, item: Item) -> list[Item]:
        blocks = (self.index[key]["inner"]["impl"] for key in kind_of(item)[1].get("impls", []))
        return [self.index[key] for block in blocks if block["trait"] is None for key in block["items"]]

    def frozen(self) -> set[int]:
        """The types that a program meets in `raftkv::client`, and the types of their fields."""
        waiting = [item for path, item in self.paths.items() if path.startswith("raftkv::client::")]
        waiting += [method for item in waiting for method in self.methods(item)]
        found: set[int] = set()
        while waiting:
            item = waiting.pop()
            if item["id"] not in found:
                found.add(item["id"])
                waiting += self.parts(item)
                waiting += [self.index[key] for key in referenced(item["inner"]) if key in self.index]
        return found

    def pattern(self, path: str, item: Item, is_frozen: bool) -> str:
        shape = kind_of(item)[1]["kind"]
        fields = next(iter(shape.values())) if isinstance(shape, dict) else []
        is_open = fields["has_stripped_fields"] if isinstance(fields, dict) else None in fields
        rest = [] if is_frozen and not is_open else [".."]
        return f"{path} {{ {', '.join([f'''{part['name']}: _''' for part in self.parts(item)] + rest)} }}"

    def statement(self, path: str, item: Item, is_frozen: bool) -> str:
        kind = kind_of(item)[0]
        if kind not in ("struct", "enum") or has_type_parameters(item):
            return f"use {path} as _;"
        if kind == "struct":
            patterns = [self.pattern("T", item, is_frozen)]
        else:
            patterns = [self.pattern(f"T::{part['name']}", part, is_frozen) for part in self.parts(item)]
            patterns += [] if is_frozen else ["_"]
        names = "".join(f"T::{method['name']}, " for method in self.methods(item) if not has_type_parameters(method))
        return f"{{ use {path} as T; match any::<T>() {{ {' | '.join(patterns)} => {{}} }} let _ = ({names}); }}"


def main() -> None:
    crate = Crate(json.loads(Path(sys.argv[1]).read_text()))
    frozen = crate.frozen()
    print(f"{HEAD}\n#[rustfmt::skip]\nfn all() {{")
    for path, item in sorted(crate.paths.items()):
        statement = crate.statement(path, item, item["id"] in frozen and "non_exhaustive" not in item["attrs"])
        print(textwrap.fill(statement, 140, initial_indent=" " * 4, subsequent_indent=" " * 8, break_long_words=False))
    print("}")


if __name__ == "__main__":
    main()
