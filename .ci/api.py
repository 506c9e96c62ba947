#!/usr/bin/env python3
"""api.py DIRECTORY LIST [--write]: compares the libraries' visible items with the checked-in list.

DIRECTORY has rustdoc's JSON for each library. An item is visible if a path of public names reaches it, and nothing on
that path is `#[doc(hidden)]`. A line of the list has a module or type, and then the names in it.
"""

import argparse
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Item = dict[str, Any]

HEADER = "# The visible Rust API. Each name is a promise once it is released. See `.ci/api.py`.\n"


class Library:
    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_text())
        self.index: dict[str, Item] = document["index"]
        self.root = self.index[str(document["root"])]
        self.seen: set[int] = set()

    def names(self) -> set[tuple[str, str]]:
        """Pairs of a path and a name in it. An item with several paths lists its members under the shortest."""
        found: set[tuple[str, str]] = set()
        queue = [(self.root["name"], self.root)]
        for path, parent in queue:
            if parent["id"] in self.seen:
                continue
            self.seen.add(parent["id"])
            for name, member in sorted(self.members(parent), key=lambda pair: pair[0]):
                found.add((path, name))
                if member is not None:
                    queue.append((f"{path}::{name}", member))
        return found

    def members(self, parent: Item) -> Iterator[tuple[str, Item | None]]:
        """Each visible name, with its item if this library defines it."""
        for member in self.shown(self.children(parent)):
            # Variants, their fields and a trait's items have no visibility of their own.
            if member["visibility"] not in ("public", "default"):
                continue
            if "use" not in member["inner"]:
                yield member["name"], member
                continue
            use = member["inner"]["use"]
            target = self.index.get(str(use["id"]))
            if target is None or target["crate_id"] != 0:
                yield (f"{use['source']}::*" if use["is_glob"] else use["name"]), None
            elif use["is_glob"]:
                yield from self.members(target)
            elif not is_hidden(target):
                yield use["name"], target

    def children(self, parent: Item) -> list[int]:
        ((kind, inner),) = parent["inner"].items()
        if kind in ("module", "trait"):
            return list(inner["items"])
        if kind == "variant":
            return named_fields(inner["kind"])
        if kind not in ("struct", "enum"):
            return []
        own = inner["variants"] if kind == "enum" else named_fields(inner["kind"])
        blocks = [block["inner"]["impl"] for block in self.shown(inner["impls"])]
        return [*own, *(item for block in blocks if block["trait"] is None for item in block["items"])]

    def shown(self, ids: list[int]) -> list[Item]:
        items = (self.index.get(str(number)) for number in ids)
        return [item for item in items if item is not None and not is_hidden(item)]


def named_fields(shape: str | dict[str, Any]) -> list[int]:
    if isinstance(shape, str) or "tuple" in shape:
        return []
    (body,) = shape.values()
    return list(body["fields"])


def is_hidden(item: Item) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def read_list(file: Path) -> set[tuple[str, str]]:
    lines = [line.split() for line in file.read_text().splitlines() if line and not line.startswith("#")]
    return {(path, name) for path, *names in lines for name in names}


def write_list(file: Path, names: set[tuple[str, str]]) -> None:
    by_path: dict[str, list[str]] = {}
    for path, name in sorted(names):
        by_path.setdefault(path, []).append(name)
    file.write_text(HEADER + "".join(f"{path} {' '.join(inside)}\n" for path, inside in by_path.items()))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("list", type=Path)
    parser.add_argument("--write", action="store_true", help="replace the list")
    arguments = parser.parse_args()

    files = sorted(arguments.directory.glob("*.json"))
    visible = {name for file in files for name in Library(file).names()}
    if arguments.write:
        write_list(arguments.list, visible)
    listed = read_list(arguments.list)
    for sign, names in (("+", visible - listed), ("-", listed - visible)):
        for path, name in sorted(names):
            print(f"{sign} {path}::{name}")
    if visible != listed:
        print(f"The visible Rust API differs from {arguments.list.name}.")
        print("Make new items private or `internal`. To promise them, run: BOCAGE_WRITE_API=1 .ci/run clippy")
        return 1
    print(f"{len(files)} libraries show the {len(visible)} names of {arguments.list.name}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
