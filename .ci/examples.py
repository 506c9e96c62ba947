#!/usr/bin/env python3
"""Type-checks the released Rust examples against the libraries that the tests use. Run it from the repository root.

It calls rustc directly, because a package for them would be linted and formatted, and each example would be linked.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

FROZEN = Path("cli/tests/released/53db2aa4-examples")


def library_flags() -> list[str]:
    """Names the workspace's libraries and their direct dependencies, and says where those find theirs."""
    cargo = ["cargo", "--locked"]
    metadata = json.loads(
        subprocess.check_output([*cargo, "metadata", "--format-version=1", "--filter-platform=host-tuple"])
    )
    members = metadata["workspace_members"]
    direct = {used for node in metadata["resolve"]["nodes"] if node["id"] in members for used in node["dependencies"]}
    built = subprocess.check_output([*cargo, "test", "--quiet", "--workspace", "--no-run", "--message-format=json"])
    libraries = [
        (message, Path(file))
        for message in map(json.loads, built.splitlines())
        for file in message.get("filenames", [])
        if file.endswith((".rlib", ".so"))
    ]
    named = {it["target"]["name"]: file for it, file in libraries if it["package_id"] in direct.union(members)}
    # Cargo gives each library a directory of its own.
    directories = sorted({file.parent for _, file in libraries})
    return [f"--extern={name}={file}" for name, file in named.items()] + [f"-Ldependency={it}" for it in directories]


def main() -> int:
    rustc = ["rustc", "--edition=2024", "--emit=metadata", "--cap-lints=allow", *library_flags()]
    examples = sorted(file.relative_to(FROZEN) for file in FROZEN.glob("**/examples/*.rs"))
    with tempfile.TemporaryDirectory() as tree:
        shutil.copytree(FROZEN, tree, dirs_exist_ok=True)
        # One example embeds components from there.
        Path(tree, "examples").symlink_to(Path("examples").resolve())
        env = os.environ | {"CARGO_MANIFEST_DIR": tree}
        passed = sum(subprocess.call([*rustc, str(file)], cwd=tree, env=env) == 0 for file in examples)
    print(f"{passed} of {len(examples)} examples in {FROZEN} compile")
    return 0 if 0 < passed == len(examples) else 1


if __name__ == "__main__":
    sys.exit(main())
