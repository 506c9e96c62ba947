"""A demo of four nodes, with Garage for its backups."""

import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

GARAGE = Path(__file__).resolve().parents[3] / "node/backup/tests/garage"
PATIENCE_SECONDS = 600


class Unavailable(Exception):
    """The only failure that is retried."""


def eventually(attempt: Callable[[], None]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return attempt()
        except Unavailable:
            if time.monotonic() > deadline:
                raise
            time.sleep(1)


class Mesh:
    def __init__(self, binary: Path, home: Path) -> None:
        self.binary, self.home = binary, home
        self.env = {"PATH": os.environ["PATH"], "HOME": str(home)}
        self.nodes: list[dict[str, Any]] = []

    @property
    def edge(self) -> str:
        return str(self.nodes[0]["edge"])

    def run(self, *command: str | Path, **env: str) -> str:
        done = subprocess.run(
            command, env=self.env | env, cwd=self.home, input="", capture_output=True, text=True, timeout=1200
        )
        if done.returncode != 0:
            raise Unavailable(f"{command}: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def cli(self, *arguments: str, **env: str) -> str:
        return self.run(self.binary, *arguments, **env)

    def json(self, *arguments: str, **env: str) -> Any:
        return json.loads(self.cli("--output=json", *arguments, **env))

    def certify(self, certificate: Path, key: Path, *names: str) -> None:
        """Writes a self-signed certificate."""
        subject = ("-subj", f"/CN={names[0]}", "-addext", "subjectAltName=" + ",".join(f"DNS:{it}" for it in names))
        self.run(
            "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, "-out", certificate, "-keyout", key
        )

    def await_replicas(self, app: str) -> None:
        def attempt() -> None:
            replicas = self.json("volumes", "list", app)["replicas"]
            if [it["current"] and it["role"] != "learner" for it in replicas] != [True] * 3:
                raise Unavailable(replicas)

        eventually(attempt)

    def lose_node_of(self, app: str) -> None:
        """The node never returns."""
        (instance,) = (it for it in self.json("status", app)["instances"] if it["state"] == "running")
        (node,) = (it for it in self.nodes if it["node_id"] == instance["node_id"])
        for process in ("runner_pid", "volumes_pid", "pid"):
            os.kill(node[process], signal.SIGKILL)
        self.nodes.remove(node)

    def describe(self, app: str) -> None:
        for verb in ("status", "events", "logs"):
            subprocess.run([self.binary, verb, app], env=self.env, check=False)


@contextmanager
def running(binary: Path) -> Iterator[Mesh]:
    mesh = Mesh(binary, Path(tempfile.mkdtemp(prefix="catalog")))
    pipe = subprocess.PIPE
    try:
        with subprocess.Popen([GARAGE, mesh.home / "garage"], stdin=pipe, stdout=pipe, text=True) as garage:
            mesh.nodes = mesh.json("demo", "--detach", "--bare", "--operators=4", "--dir=demo")["nodes"]
            while garage.stdout and (line := garage.stdout.readline().strip()):
                name, value = line.split("=", 1)
                mesh.env[name] = value
            yield mesh
    finally:
        if mesh.nodes:
            mesh.cli("demo", "stop", "--dir=demo")
        subprocess.run(["rm", "-rf", "--one-file-system", mesh.home], check=True)
