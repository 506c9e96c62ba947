#!/usr/bin/env python3
"""Check that each module of node/src imports only from those that lib.rs declares before it."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

SOURCE = Path(__file__).resolve().parent.parent / "node" / "src"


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


def main() -> int:
    order = re.findall(r"^(?:pub\S* )?mod (\w+);", (SOURCE / "lib.rs").read_text(), flags=re.MULTILINE)
    wrong = [
        f"node/src/{path.relative_to(SOURCE)} imports {name}, which is above {module}."
        for position, module in enumerate(order)
        for path in sorted([*SOURCE.glob(f"{module}.rs"), *SOURCE.glob(f"{module}/**/*.rs")])
        for name in sorted(set(imported(path.read_text())).intersection(order[position + 1 :]))
    ]
    if wrong:
        print(*wrong, "Move what they share into a lower module.", sep="\n")
        return 1
    print(f"node/src: {len(order)} modules import in one direction")
    return 0


if __name__ == "__main__":
    sys.exit(main())
