#!/usr/bin/env python3
"""reexports.py DIRECTORY: copies what each library re-exports from the others into its own rustdoc JSON.

cargo-semver-checks reads one library at a time. It takes an item that moved to another crate for removed, although its
old path still works. With the copy, it checks the item's fields, variants and methods as before the move.
"""

import json
import sys
from pathlib import Path
from typing import Any

Json = dict[str, Any]

OWN_CRATE = 0
# The keys under which a number, or a number in a list, is an item's id.
ID_KEYS = {"id", "items", "fields", "tuple", "variants", "impls", "implementations"}


class Library:
    def __init__(self, file: Path) -> None:
        self.name = file.stem
        self.document: Json = json.loads(file.read_text())
        self.definitions = {
            (entry["kind"], *entry["path"]): int(number)
            for number, entry in self.document["paths"].items()
            if entry["crate_id"] == OWN_CRATE
        }


class Merger:
    """A library's document, with copies of other libraries' items under new ids."""

    def __init__(self, library: Library, libraries: dict[str, Library]) -> None:
        self.library = library
        self.libraries = libraries
        self.index: Json = dict(library.document["index"])
        self.paths: Json = dict(library.document["paths"])
        self.crates: Json = dict(library.document["external_crates"])
        self.first_id = largest_id(library.document) + 1
        self.new_ids: dict[tuple[str, int], int] = {}
        self.to_copy: list[tuple[Library, int]] = []

    def merged(self) -> Json:
        for number, item in self.library.document["index"].items():
            self.index[number] = self.redirected(self.library, item, item)
        while self.to_copy:
            self.copy(*self.to_copy.pop())
        return self.library.document | {"index": self.index, "paths": self.paths, "external_crates": self.crates}

    def redirected(self, source: Library, original: Json, item: Json) -> Json:
        """`item`, which names a copy of its target if `original` re-exports from another library."""
        use = original["inner"].get("use")
        if use is None or original["visibility"] != "public":
            return item
        target = source.document["paths"].get(str(use["id"]))
        if target is None or target["crate_id"] == OWN_CRATE or target["path"][0] not in self.libraries:
            return item
        owner = self.libraries[target["path"][0]]
        number = owner.definitions[(target["kind"], *target["path"])]
        return item | {"inner": {"use": use | {"id": self.new_id(owner, number)}}}

    def new_id(self, source: Library, number: int) -> int:
        if (source.name, number) not in self.new_ids:
            self.new_ids[source.name, number] = self.first_id + len(self.new_ids)
            self.to_copy.append((source, number))
        return self.new_ids[source.name, number]

    def copy(self, source: Library, number: int) -> None:
        key = str(self.new_id(source, number))
        if entry := source.document["paths"].get(str(number)):
            self.paths[key] = entry | {"crate_id": self.crate_id(source, entry["crate_id"])}
        if original := source.document["index"].get(str(number)):
            item = self.renumbered(source, original, "")
            item |= {"crate_id": self.crate_id(source, original["crate_id"]), "links": {}}
            self.index[key] = self.redirected(source, original, item)

    def crate_id(self, source: Library, number: int) -> int:
        if number == OWN_CRATE:
            return OWN_CRATE
        crate = source.document["external_crates"][str(number)]
        known = next((int(key) for key, other in self.crates.items() if other["name"] == crate["name"]), None)
        if known is None:
            known = max(map(int, self.crates)) + 1
            self.crates[str(known)] = crate
        return known

    def renumbered(self, source: Library, value: Any, key: str) -> Any:
        if isinstance(value, dict):
            return {name: self.renumbered(source, inner, name) for name, inner in value.items()}
        if isinstance(value, list):
            return [self.renumbered(source, inner, key) for inner in value]
        return self.new_id(source, value) if key in ID_KEYS and isinstance(value, int) else value


def largest_id(value: Any, key: str = "") -> int:
    """An id need not have an entry in the index or the paths, and an entry in the paths need not be referred to."""
    if isinstance(value, dict):
        listed = map(int, value) if key == "paths" else ()
        return max((*listed, *(largest_id(inner, name) for name, inner in value.items())), default=0)
    if isinstance(value, list):
        return max((largest_id(inner, key) for inner in value), default=0)
    return value if key in ID_KEYS and isinstance(value, int) else 0


def main() -> None:
    directory = Path(sys.argv[1])
    libraries = {file.stem: Library(file) for file in sorted(directory.glob("*.json"))}
    for name, library in libraries.items():
        (directory / f"{name}.json").write_text(json.dumps(Merger(library, libraries).merged()))


if __name__ == "__main__":
    main()
