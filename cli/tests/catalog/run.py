#!/usr/bin/env python3
"""run.py BINARY IMAGE_CACHE [APP...]: runs catalogue apps through a node's loss, a restore and an upgrade.

The compose files are the catalogue's own, and `image` builds stand-ins for their images. Needs root, the runner's
tools, garage, git, openssl, umoci, busybox, mmdebstrap, micromamba and npm.
"""

import ctypes
import subprocess
import sys
import time
import traceback
from pathlib import Path

from apps import APPS, App
from mesh import Mesh, eventually, running

# The older version, then the newer.
VERSIONS = {
    "forgejo": ("1.25.4", "1.25.5"),
    "ghost": ("6.57.1", "6.60.0"),
    "mailpit": ("1.30.1", "1.30.1"),
    "miniflux": ("2.2.6", "2.2.6"),
    "mysql": ("8.4.2", "8.4.2"),
    "node-red": ("4.1.13", "5.0.4"),
    "postgres": ("18.4", "18.6"),
    "valkey": ("9.0.3", "9.1.0"),
}
DEBIAN = {"mariadb": "mariadb-server", "wordpress": "wordpress"}
CLONE_NEWNET = 0x40000000


def versions(image: str) -> tuple[str, str]:
    """Debian keeps no old packages, so those are its point release's and its latest security update."""
    if image in VERSIONS:
        return VERSIONS[image]
    lines = subprocess.check_output(["apt-cache", "madison", DEBIAN[image]], text=True).splitlines()
    return lines[-1].split()[2], lines[0].split()[2]


def upstream(version: str) -> str:
    return version.split(":")[-1].split("+")[0].split("-")[0]


def stand_in(cache: Path, image: str, step: int) -> str:
    """Builds the older or the newer version, and returns its reference."""
    version = versions(image)[step]
    layout = cache / f"{image}-{upstream(version)}"
    subprocess.run([Path(__file__).with_name("image"), layout, image, version], check=True)
    return f"oci:{layout}:latest"


def build(cache: Path, name: str, step: int) -> dict[str, str]:
    """The variables that select an app's older or newer images."""
    images = (name, *APPS[name].other_images)
    return {image.upper().replace("-", "_") + "_IMAGE": stand_in(cache, image, step) for image in images}


def isolate() -> None:
    """From here on, nothing can reach another machine."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        sys.exit("cannot create a network namespace: run this as root")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def trial(mesh: Mesh, name: str, old: dict[str, str], new: dict[str, str]) -> None:
    began = time.monotonic()
    before, after = map(upstream, versions(name))

    def check(app: App, stage: str, version: str, notes: set[str]) -> None:
        eventually(app.rejects_strangers)
        app.sign_in()
        found = (app.version(), {it for it in app.read() if it.startswith("note")})
        assert found == (version, notes), f"{stage}: {found}"
        print(f"{name} {version}: {stage} at {time.monotonic() - began:.0f} s", flush=True)

    (mesh.home / ".env").write_text("ADMIN_PASSWORD=stray\n")
    stray = {"ADMIN_PASSWORD": "stray", "COMPOSE_PROJECT_NAME": "stray"}
    # Without waiting, the stranger's request is the first that the app answers.
    host = mesh.json("deploy", f"catalog:{name}", "--no-wait", **old, **stray)["host"]
    app = APPS[name](mesh, name, host)
    assert len(app.password) == 32
    check(app, "deployed", before, set())

    mesh.await_replicas(name)
    app.write("note1")
    mesh.lose_node_of(name)
    check(app, "failed over", before, {"note1"})

    app.write("note2")
    mesh.await_replicas(name)
    mesh.cli("backups", "set", name, "s3://vault/app")
    mesh.cli("backups", "now", name)
    mesh.cli("backups", "unset", name)
    app.write("note3")
    mesh.cli("backups", "restore", "s3://vault/app", "--name", "copy")
    check(APPS[name](mesh, "copy", host.replace(name, "copy", 1)), "restored", before, {"note1", "note2"})
    mesh.cli("rm", "copy", "--yes")

    mesh.cli("init", name, "--from", name)
    mesh.cli("deploy", name, **new)
    check(app, "upgraded", after, {"note1", "note2", "note3"})
    app.write("note4")
    app.check_settings(new)


def main() -> None:
    binary, cache = (Path(it).resolve() for it in sys.argv[1:3])
    images = {name: (build(cache, name, 0), build(cache, name, 1)) for name in sys.argv[3:] or APPS}
    isolate()
    failed = 0
    for name, (old, new) in images.items():
        with running(binary) as mesh:
            try:
                trial(mesh, name, old, new)
            except Exception:
                failed += 1
                traceback.print_exc()
                mesh.describe(name)
    print(f"{len(images) - failed} passed, {failed} failed")
    sys.exit(failed > 0)


if __name__ == "__main__":
    main()
