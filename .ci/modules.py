#!/usr/bin/env python3
"""Check that modules import only from those that lib.rs declares before them, and that the client prints nothing."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SOURCES = ("node/src", "cli/client/src")


def imported(text: str) -> Iterator[str]:
    """Yield the first segment of each path that starts with `crate::`, also inside braces."""
    for rest in re.sub(r"^\s*//.*", "", text, flags=re.MULTILINE).split("crate::")[1:]:
        depth, previous = 0, ","
        for token in re.findall(r"\w+|[{},]", rest):
            depth += (token == "{") - (token == "}")
            if depth <= 1 and previous in "{," and token.isidentifier():
                yield token
            if depth == 0:
                break
            previous = token


def is_layered(source: Path) -> bool:
    order = re.findall(r"^(?:pub\S* )?mod (\w+);", (source / "lib.rs").read_text(), flags=re.MULTILINE)
    wrong = [
        f"{path.relative_to(ROOT)} imports {name}, which is above {module}."
        for position, module in enumerate(order)
        for path in sorted([*source.glob(f"{module}.rs"), *source.glob(f"{module}/**/*.rs")])
        for name in sorted(set(imported(path.read_text())).intersection(order[position + 1 :]))
    ]
    if wrong:
        print(*wrong, "Move what they share into a lower module.", sep="\n")
        return False
    print(f"{source.relative_to(ROOT)}: {len(order)} modules import in one direction")
    return True


def spares_verbs(source: Path) -> bool:
    """Only the command tree imports from `verb`."""
    shared = [path for path in source.rglob("*.rs") if path.name != "tree.rs" and source / "verb" not in path.parents]
    wrong = [path.relative_to(ROOT) for path in sorted(shared) if "verb" in imported(path.read_text())]
    for path in wrong:
        print(f"{path} imports from a verb. Move what they share into cli/client.")
    return not wrong


def is_silent(source: Path) -> bool:
    pattern = re.compile(r"\bstd(in|out|err)\(\)|\be?print(ln)?!")
    wrong = [path.relative_to(ROOT) for path in sorted(source.rglob("*.rs")) if pattern.search(path.read_text())]
    for path in wrong:
        print(f"{path} uses a standard stream. Return a value, or go through `terminal`.")
    return not wrong


def main() -> int:
    results = [is_layered(ROOT / source) for source in SOURCES]
    results += [spares_verbs(ROOT / "cli/src"), is_silent(ROOT / "cli/client/src")]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
