#!/usr/bin/env python3
"""A stand-in for the `docker` commands in docs/apps/moving-in.md, for a machine where Docker's engine cannot run.

The real Docker Compose reads the project. Each service runs in its image's files, with its own mounts and processes, on
the caller's network. Everything is stored below $DOCKER_ROOT.
"""

import json
import os
import select
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(os.environ["DOCKER_ROOT"])
STOP_SECONDS = 120


def project() -> Any:
    return json.loads(subprocess.check_output(["docker-compose", "config", "--format=json"]))


def volume(name: str) -> Path:
    return ROOT / "volumes" / name / "_data"


def start(name: str, config: Any) -> None:
    service, bundle = config["services"][name], ROOT / "containers" / name
    root = bundle / "rootfs"
    if not bundle.exists():
        bundle.parent.mkdir(parents=True, exist_ok=True)
        image = service["image"].removeprefix("oci:")
        subprocess.run(["umoci", "--log=error", "unpack", "--image", image, bundle], check=True)
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost {' '.join(config['services'])}\n")
    process = json.loads((bundle / "config.json").read_text())["process"]
    steps: list[list[str | Path]] = [
        ["mount", "--rbind", "/dev", root / "dev"],
        ["mount", "-t", "proc", "proc", root / "proc"],
    ]
    for mount in service["volumes"]:
        source = volume(config["volumes"][mount["source"]]["name"])
        source.mkdir(parents=True, exist_ok=True)
        steps.append(["mount", "--bind", source, f"{root}{mount['target']}"])
    steps.append(["exec", "unshare", f"--root={root}", f"--wd={process['cwd']}", *process["args"]])
    script = "\n".join(shlex.join(map(str, step)) for step in steps)
    variables = dict(it.split("=", 1) for it in process["env"]) | service["environment"]
    with (bundle / "log").open("a") as log:
        command = ["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", script]
        parent = subprocess.Popen(
            command, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    (bundle / "pid").write_text(str(parent.pid))


def stop(name: str) -> None:
    """`unshare` ignores the signal, and exits when the container's first process has."""
    record = ROOT / "containers" / name / "pid"
    if not record.exists():
        return
    pid = int(record.read_text())
    record.unlink()
    exited = os.pidfd_open(pid)
    os.killpg(pid, signal.SIGTERM)
    if not select.select([exited], [], [], STOP_SECONDS)[0]:
        os.killpg(pid, signal.SIGKILL)
        sys.exit(f"{name} did not stop")


def main() -> None:
    match sys.argv[1:]:
        case ["compose", "start"]:
            config = project()
            for name in config["services"]:
                start(name, config)
        case ["compose", "stop"]:
            for name in reversed(project()["services"]):
                stop(name)
        case ["volume", "inspect", "--format", "{{.Mountpoint}}", name] if volume(name).exists():
            print(volume(name))
        case other:
            sys.exit(f"the stand-in for docker cannot do this: {other}")


if __name__ == "__main__":
    main()
