#!/usr/bin/env python3
"""Writes a Rust program that names every public path of a release, for tests/repo/public_paths/.

    RUSTC_BOOTSTRAP=1 cargo rustdoc --lib -- -Z unstable-options --output-format json --document-hidden-items
    tools/public_paths.py target/doc/raftkv.json >tests/repo/public_paths/COMMIT.rs

The program imports each item, names each method, and matches each struct and enum exhaustively, in hidden modules
too. So it stops compiling when a struct that can be written as a literal gains a field, or an enum gains a variant
or a field. cargo-semver-checks cannot do this job, because it ignores everything below `#[doc(hidden)]`.

Rust cannot name a method that depends on type parameters without inferring those, so such methods are left out.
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


def type_parameters(item: Item) -> list[Item]:
    parameters = kind_of(item)[1].get("generics", {"params": []})["params"]
    return [parameter for parameter in parameters if "lifetime" not in parameter["kind"]]


def is_open(item: Item) -> bool:
    """Whether a program must allow for more fields or variants than it sees."""
    kind, inner = kind_of(item)
    if "non_exhaustive" in item["attrs"]:
        return True
    if kind == "enum" or not isinstance(inner["kind"], dict):
        return False
    fields = next(iter(inner["kind"].values()))
    return bool(fields["has_stripped_fields"]) if isinstance(fields, dict) else None in fields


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

    def pattern(self, path: str, item: Item) -> str:
        fields = [f"{part['name']}: _" for part in self.parts(item)] + ([".."] if is_open(item) else [])
        return f"{path} {{ {', '.join(fields)} }}"

    def statement(self, path: str, item: Item) -> str:
        kind = kind_of(item)[0]
        if kind not in ("struct", "enum"):
            return f"use {path} as _;"
        parameters = type_parameters(item)
        if parameters and is_open(item) and not self.parts(item):
            return f"use {path} as _;"
        if kind == "struct":
            patterns = [self.pattern("T", item)]
        else:
            patterns = [self.pattern(f"T::{part['name']}", part) for part in self.parts(item)]
            patterns += ["_"] if is_open(item) else []
        arguments = f"<{', '.join('()' for _ in parameters)}>" if parameters else ""
        methods = [] if parameters else self.methods(item)
        names = "".join(f"T::{method['name']}, " for method in methods if not type_parameters(method))
        match = f"match any::<T{arguments}>() {{ {' | '.join(patterns)} => {{}} }}"
        return f"{{ use {path} as T; {match} let _ = ({names}); }}"


def main() -> None:
    crate = Crate(json.loads(Path(sys.argv[1]).read_text()))
    print(f"{HEAD}\n#[rustfmt::skip]\nfn all() {{")
    for path, item in sorted(crate.paths.items()):
        statement = crate.statement(path, item)
        print(textwrap.fill(statement, 140, initial_indent=" " * 4, subsequent_indent=" " * 8, break_long_words=False))
    print("}")


if __name__ == "__main__":
    main()
