#!/usr/bin/env python3
"""moving.py BINARY IMAGE_CACHE: follows docs/apps/moving-in.md with WordPress, there and back.

The compose file and the commands are read from the guide. Needs what run.py needs, and docker-compose, nginx and curl.
"""

import re
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path

from apps import GUESS, WordPress
from mesh import Mesh, Unavailable, eventually, running
from run import isolate, stand_in

HERE = Path(__file__).resolve().parent
GUIDE = (HERE.parents[2] / "docs/apps/moving-in.md").read_text()
DOMAIN = "www.example.com"
SERVER = "127.0.0.2:443"
PASSWORD = "the-owners-Passphrase-1"
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy;
    fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    server {
        listen SERVER ssl; ssl_certificate fullchain.pem; ssl_certificate_key privkey.pem;
        location / {
            proxy_pass http://127.0.0.1:80; proxy_set_header Host $host; proxy_set_header X-Forwarded-Proto https;
        }
    }
}""".replace("SERVER", SERVER)


def blocks(section: str, language: str) -> list[str]:
    text = GUIDE.split(f"\n## {section}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


class Site(WordPress):
    """WordPress over HTTPS, for a visitor whose DNS gives `address` and who trusts only `certificate`."""

    def __init__(self, mesh: Mesh, host: str, address: str, certificate: Path) -> None:
        self.mesh, self.host, self.address = mesh, host, address
        self.context = ssl.create_default_context(cafile=certificate)
        self.password, self.headers = PASSWORD, {}

    def connect(self) -> HTTPConnection:
        ip, port = self.address.split(":")
        connection = HTTPConnection(self.host)
        try:
            stream = socket.create_connection((ip, int(port)), timeout=120)
        except OSError as error:
            raise Unavailable(self.address) from error
        connection.sock = self.context.wrap_socket(stream, server_hostname=self.host)
        return connection

    def install(self) -> None:
        form = f"user_name=admin&admin_password={PASSWORD}&admin_password2={PASSWORD}&admin_email=ada@example.org"
        status, text = self.request("/wp-admin/install.php?step=2", form + "&weblog_title=Blog")
        if status != 200:
            raise Unavailable(text)

    def expect(self, stage: str, *notes: str) -> None:
        """It has exactly these posts with their uploads, and links to them under its own hostname."""

        def answers() -> None:
            if self.request("/wp-login.php")[0] != 200:
                raise Unavailable(stage)

        self.headers = {}
        eventually(answers)
        self.rejects_strangers()
        self.sign_in()
        found = sorted(self.read())
        assert found == sorted(notes), f"{stage}: {found}"
        print(f"{stage}: {', '.join(found)}", flush=True)

    def expect_closed(self) -> None:
        try:
            answer = self.request("/wp-admin/install.php?step=2", f"user_name=eve&admin_password={GUESS}")
        except Unavailable:
            return
        raise AssertionError(f"{self.address} answers: {answer}")


class Server:
    """The machine that the app comes from, with the shell in which its owner follows the guide."""

    def __init__(self, mesh: Mesh, images: dict[str, str]) -> None:
        self.mesh, self.project, self.live = mesh, mesh.home / "blog", mesh.home / "live"
        self.certificate = self.live / "fullchain.pem"
        programs = mesh.home / "bin"
        for directory in (self.project, self.live, programs):
            directory.mkdir()
        (programs / "bocage").symlink_to(mesh.binary)
        (programs / "docker").symlink_to(HERE / "docker.py")
        self.env = mesh.env | {
            "PATH": f"{programs}:{mesh.env['PATH']}",
            "DOCKER_ROOT": str(mesh.home / "docker"),
            "CURL_CA_BUNDLE": str(self.certificate),
        }
        (compose,) = blocks("Prepare", "yaml")
        compose = re.sub(r"image: (\w+):\S+", lambda match: f"image: {images[match[1]]}", compose)
        (self.project / "compose.yaml").write_text(compose)
        (self.project / ".env").write_text("DB_PASSWORD=user-secret\nDB_ROOT_PASSWORD=root-secret\n")
        (self.live / "nginx.conf").write_text(NGINX)
        mesh.certify(self.certificate, self.live / "privkey.pem", DOMAIN)

    def shell(self, script: str) -> None:
        command = ["bash", "-ec", script]
        subprocess.run(command, cwd=self.project, env=self.env, stdin=subprocess.DEVNULL, check=True, timeout=1200)

    def follow(self, section: str, index: int = 0) -> None:
        script = blocks("Copy the data", "sh")[0] + blocks(section, "sh")[index]
        script = script.replace(f"/etc/letsencrypt/live/{DOMAIN}", str(self.live))
        self.shell(script.replace("blog.TENANT.ZONE:443", self.mesh.nodes[0]["edge_tls"]))

    @contextmanager
    def serving(self) -> Iterator[None]:
        with subprocess.Popen(["nginx", "-p", self.live, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
            try:
                self.shell("docker compose start")
                yield
            finally:
                nginx.terminate()
                self.shell("docker compose stop")


def move(mesh: Mesh, server: Server) -> None:
    edge = mesh.nodes[0]["edge_tls"]
    old = Site(mesh, DOMAIN, SERVER, server.certificate)
    new = Site(mesh, DOMAIN, edge, server.certificate)
    eventually(old.install)
    old.expect("installed")
    old.write("first")

    server.follow("Prepare")
    server.follow("Rehearse")
    (app,) = mesh.json("apps")
    trial = Site(mesh, app["hosts"][0], edge, mesh.home / "demo/ca.pem")
    trial.expect("rehearsed", "first")
    trial.write("rehearsal")
    server.follow("Rehearse", 1)
    old.expect("still on the server", "first")
    old.write("second")

    server.follow("Carry the certificate over")
    new.expect_closed()
    server.follow("Switch")
    old.expect_closed()
    new.expect("switched", "first", "second")
    new.write("third")

    server.follow("Go back")
    new.expect_closed()
    old.expect("back on the server", "first", "second", "third")
    old.write("fourth")


def main() -> None:
    binary, cache = (Path(it).resolve() for it in sys.argv[1:3])
    images = {name: stand_in(cache, name, 1) for name in ("wordpress", "mariadb")}
    isolate()
    with running(binary) as mesh:
        server = Server(mesh, images)
        with server.serving():
            move(mesh, server)


if __name__ == "__main__":
    main()
