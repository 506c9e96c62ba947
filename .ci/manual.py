#!/usr/bin/env python3
"""Checks that the manual stays short, and that each link to a heading finds it. Run it from the repository root."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

# Of all Markdown files that are not generated, as `wc -w` counts them.
WORDS_MAX = 110_000
GENERATED = Path("docs/reference/generated")


def prose(page: Path) -> str:
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(page: Path) -> set[str]:
    """As GitHub derives them from headings."""
    headings = re.findall(r"^#+ (.*)", prose(page), flags=re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def broken_links(page: Path) -> Iterator[str]:
    for file, anchor in re.findall(r"\]\(((?:[^):# ]+\.md)?)#([^) ]+)\)", prose(page)):
        target = page.parent / file if file else page
        if target.exists() and anchor not in anchors(target):
            yield f"{page}: there is no heading for {file}#{anchor}"


def main() -> int:
    listed = subprocess.check_output(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.md"], text=True
    )
    pages = [Path(name) for name in listed.splitlines()]
    problems = [problem for page in pages for problem in broken_links(page)]
    words = sum(len(page.read_text().split()) for page in pages if GENERATED not in page.parents)
    if words >= WORDS_MAX:
        problems.append(f"The manual must stay under {WORDS_MAX} words. Remove what another page or the code says.")
    print(*problems, f"The manual has {words} words", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
