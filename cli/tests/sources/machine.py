"""A user's machine with buildah and a registry of stand-in base images, and a mesh that can reach nothing else."""

import ctypes
import http.client
import json
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
# The tags that `bocage init` writes by default.
IMAGES = {
    "node": "node:26-slim",
    "python": "python:3.13-slim",
    "php": "php:8.4-apache",
    "composer": "composer:2",
    "shell": "shell:latest",
}
CLONE_NEWNET = 0x40000000
COMMAND_SECONDS_MAX = 2400
PATIENCE_SECONDS = 120


def eventually(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out until {what}"
        time.sleep(0.5)


def write_program(path: Path, script: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


@dataclass
class Machine:
    binary: Path
    cache: Path
    home: Path
    env: dict[str, str]
    # A command prefix that leaves the mesh's network namespace, to reach the package registries.
    online: list[str]
    registry: str
    edge: str = ""

    def attempt(self, *command: str | Path, cwd: Path | None = None, stdin: str = "") -> tuple[int, str, str]:
        done = subprocess.run(
            command,
            env=self.env,
            cwd=cwd or self.home,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )
        return done.returncode, done.stdout, done.stderr

    def run(self, *command: str | Path, cwd: Path | None = None, stdin: str = "") -> str:
        status, output, errors = self.attempt(*command, cwd=cwd, stdin=stdin)
        assert status == 0, f"{command} exited with {status}:\n{output}{errors[-6000:]}"
        return output

    def cli(self, *arguments: str | Path, stdin: str = "") -> str:
        return self.run(self.binary, *arguments, stdin=stdin)

    def json(self, *arguments: str | Path) -> Any:
        return json.loads(self.cli("--output=json", *arguments))

    def publish(self, *names: str) -> None:
        """Puts these stand-ins in the registry."""
        for name in names:
            layout = self.cache / name
            subprocess.run([*self.online, HERE / "image", layout, name], check=True)
            target = f"docker://{self.registry}/library/{IMAGES[name]}"
            self.run(*self.online, "skopeo", "copy", "--dest-tls-verify=false", f"oci:{layout}:latest", target)

    def project(self, name: str, files: dict[str, str], fixture: str | None = None) -> Path:
        """Lays a directory of `projects`, and then these files, over what a generator has left."""
        directory = self.home / name
        shutil.copytree(HERE / "projects" / (fixture or name), directory, dirs_exist_ok=True)
        for path, text in files.items():
            (directory / path).write_text(text)
        return directory

    def request(self, host: str, path: str = "/", form: str | None = None) -> tuple[int, str]:
        headers = {"Host": host, "Accept": "text/html"}
        if form is not None:
            headers |= {"Origin": f"http://{host}", "Content-Type": "application/x-www-form-urlencoded"}
        connection = http.client.HTTPConnection(self.edge.removeprefix("http://"), timeout=PATIENCE_SECONDS)
        connection.request("GET" if form is None else "POST", path, form, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()

    def page(self, host: str, path: str = "/") -> str:
        eventually("the edge has a route", lambda: self.request(host, path)[0] not in (502, 503))
        status, text = self.request(host, path)
        assert status == 200, f"{path}: {status} {text[:2000]}"
        return text

    @contextmanager
    def mesh(self) -> Iterator[None]:
        directory = Path(tempfile.mkdtemp(dir=self.home)) / "demo"
        self.edge = self.json("demo", "--detach", "--bare", "--operators=3", "--dir", directory)["nodes"][0]["edge"]
        try:
            yield
        finally:
            self.cli("demo", "stop", "--dir", directory)
            subprocess.run(["rm", "-rf", "--one-file-system", directory], check=True)


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def configure_buildah(machine: Machine) -> None:
    """Its storage is in the cache, so that a second run reuses the layers."""
    storage = machine.cache / "storage"
    mirror = f"prefix='docker.io', location='{machine.registry}', insecure=true"
    files = {
        "CONTAINERS_STORAGE_CONF": f"[storage]\ndriver='overlay'\ngraphroot='{storage}'\nrunroot='{storage}.run'",
        "CONTAINERS_REGISTRIES_CONF": f"registry=[{{{mirror}}}]",
    }
    for variable, text in files.items():
        (machine.home / variable).write_text(text)
        machine.env[variable] = str(machine.home / variable)
    command = " ".join([*machine.online, "unshare --mount nice", shutil.which("buildah") or "buildah"])
    write_program(machine.home / "bin/buildah", f'exec {command} "$@"')
    machine.env |= {"BOCAGE_BUILDER": "buildah", "BUILDAH_ISOLATION": "chroot"}


@contextmanager
def prepared(binary: Path, cache: Path) -> Iterator[Machine]:
    home, address = Path(tempfile.mkdtemp(prefix="sources")), free_address()
    settings = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(home / "registry")}}}
    (home / "registry.yml").write_text(json.dumps(settings | {"http": {"addr": address}}))
    env = {name: value for name, value in os.environ.items() if "CERT" in name}
    env |= {"PATH": f"{home}/bin:{os.environ['PATH']}", "HOME": str(home), "DOCKER_HOST": f"unix://{home}/no-engine"}
    env |= {"DO_NOT_TRACK": "1", "NEXT_TELEMETRY_DISABLED": "1", "CI": "1"}
    registry = subprocess.Popen(
        ["docker-registry", "serve", home / "registry.yml"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    try:
        machine = Machine(binary, cache, home, env, ["nsenter", f"--net=/proc/{registry.pid}/ns/net"], address)
        configure_buildah(machine)
        assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "cannot create a network namespace: run this as root"
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        yield machine
    finally:
        registry.terminate()
        registry.wait()
        subprocess.run(["rm", "-rf", "--one-file-system", home], check=True)
