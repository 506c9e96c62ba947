#!/usr/bin/env python3
"""run.py BINARY IMAGE_CACHE [TRIAL...]: builds projects from source, and deploys each on a mesh of its own.

Needs root, the runner's tools, buildah, podman, skopeo, docker-registry, umoci, busybox, mmdebstrap, micromamba and
npm, and Debian's, conda-forge's, npm's and PyPI's packages.
"""

import sys
import time
import traceback
from pathlib import Path

import entrypoints
import frameworks
from machine import prepared

TRIALS = {
    "dockerfiles": entrypoints.dockerfiles,
    "railpack": entrypoints.railpack,
    "pack": entrypoints.pack,
    "next": frameworks.next_js,
    "sveltekit": frameworks.sveltekit,
    "nuxt": frameworks.nuxt,
    "astro": frameworks.astro,
    "django": frameworks.django,
    "symfony": frameworks.symfony,
    "laravel": frameworks.laravel,
}


def main() -> None:
    binary, cache = (Path(path).resolve() for path in sys.argv[1:3])
    names, failed = sys.argv[3:] or list(TRIALS), 0
    with prepared(binary, cache) as machine:
        for name in names:
            began = time.monotonic()
            with machine.mesh():
                try:
                    TRIALS[name](machine)
                    print(f"{name} passed in {time.monotonic() - began:.0f} s", flush=True)
                except AssertionError:
                    failed += 1
                    traceback.print_exc()
                    print(machine.attempt(binary, "logs", name)[1][-3000:], f"{name} failed", sep="\n", flush=True)
    print(f"{len(names) - failed} passed, {failed} failed")
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
