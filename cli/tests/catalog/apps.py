"""How a stranger and the owner use each app, through its own interface."""

import base64
import json
import re
from abc import ABC, abstractmethod
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlsplit

from mesh import Mesh, Unavailable, eventually

GUESS = "a-strangers-Passphrase-7"
# Two relays that demand TLS and a password, and a PHP that trusts their certificate.
RELAYS = """
x-relay: &relay
  image: ${MAILPIT_IMAGE}
  volumes: ["./tls:/tls:ro"]
x-settings: &settings
  MP_SMTP_TLS_CERT: /tls/cert.pem
  MP_SMTP_TLS_KEY: /tls/key.pem
  MP_SMTP_AUTH: "blog:p@ss/w0rd"
services:
  starttls: {<<: *relay, environment: {<<: *settings, MP_SMTP_BIND_ADDR: "0.0.0.0:587", MP_SMTP_REQUIRE_STARTTLS: 1}}
  tls: {<<: *relay, environment: {<<: *settings, MP_SMTP_BIND_ADDR: "0.0.0.0:465", MP_SMTP_REQUIRE_TLS: 1}}
  wordpress: {volumes: ["./tls:/tls:ro"], environment: {SSL_CERT_FILE: /tls/cert.pem}}
"""


class App(ABC):
    # Those that its compose file or `check_settings` names.
    other_images: tuple[str, ...] = ()

    def __init__(self, mesh: Mesh, name: str, host: str) -> None:
        self.mesh, self.name, self.host = mesh, name, host
        self.password = mesh.cli("secrets", "get", name, "ADMIN_PASSWORD")
        self.headers: dict[str, str] = {}

    @abstractmethod
    def rejects_strangers(self) -> None: ...

    @abstractmethod
    def sign_in(self) -> None: ...

    @abstractmethod
    def version(self) -> str: ...

    @abstractmethod
    def write(self, note: str) -> None: ...

    @abstractmethod
    def read(self) -> list[str]: ...

    def check_settings(self, images: dict[str, str]) -> None:
        """Checks what only this app's compose file promises. That is in the directory with the app's name."""
        return


class Web(App):
    def connect(self) -> HTTPConnection:
        return HTTPConnection(self.mesh.edge, timeout=120)

    def request(
        self, path: str, body: Any = None, headers: dict[str, str] | None = None, method: str = "POST"
    ) -> tuple[int, str]:
        """Posts text as a form, and any other body as JSON."""
        kind = "application/x-www-form-urlencoded"
        if body is not None and not isinstance(body, str):
            kind, body = "application/json", json.dumps(body)
        connection = self.connect()
        try:
            headers = {"Host": self.host, "Content-Type": kind} | self.headers | (headers or {})
            connection.request("GET" if body is None else method, path, body, headers)
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, HTTPException) as error:
            raise Unavailable(path) from error
        finally:
            connection.close()
        if response.status in (502, 503, 504) or '"certainty"' in text:
            raise Unavailable(f"{path}: {text}")
        if cookies := response.headers.get_all("Set-Cookie"):
            self.headers["Cookie"] = "; ".join(it.split(";")[0] for it in cookies)
        return response.status, text

    def api(self, path: str, body: Any = None, headers: dict[str, str] | None = None) -> Any:
        status, text = self.request(path, body, headers)
        assert status < 300, (path, status, text)
        return json.loads(text or "null")

    def anonymously(self, path: str, body: Any, status: int, words: str = "") -> None:
        self.headers = {}
        answer = self.request(path, body)
        assert answer[0] == status and words in answer[1], (path, answer)

    def own_path(self, url: str) -> str:
        assert urlsplit(url).hostname == self.host, url
        return urlsplit(url).path


class WordPress(Web):
    other_images = ("mariadb", "mailpit")

    def rejects_strangers(self) -> None:
        form = f"user_name=eve&admin_password={GUESS}&admin_password2={GUESS}&admin_email=eve@example.org"
        self.anonymously("/wp-admin/install.php?step=2", form, 200, "Already Installed")
        self.anonymously("/wp-login.php?action=register", None, 302)

    def sign_in(self) -> None:
        self.anonymously("/wp-login.php", f"log=admin&pwd={self.password}", 302)
        self.headers["X-WP-Nonce"] = self.request("/wp-admin/admin-ajax.php?action=rest-nonce")[1]

    def version(self) -> str:
        return str(re.findall(r"WordPress/([\d.]+)", self.request("/wp-links-opml.php")[1])[0])

    def write(self, note: str) -> None:
        upload = {"Content-Type": "text/plain", "Content-Disposition": f"attachment; filename={note}.txt"}
        self.api("/?rest_route=/wp/v2/media", note, upload)
        self.api("/?rest_route=/wp/v2/posts", {"status": "publish", "title": note})

    def read(self) -> list[str]:
        uploads = [self.request(self.own_path(it["source_url"]))[1] for it in self.api("/?rest_route=/wp/v2/media")]
        titles = [it["title"]["rendered"] for it in self.api("/?rest_route=/wp/v2/posts")]
        return [it for it in titles if it in uploads]

    def check_settings(self, images: dict[str, str]) -> None:
        """A password reset is mailed once the secrets name a relay."""
        reset = ("/wp-login.php?action=lostpassword", "user_login=admin")
        self.anonymously(*reset, 200, "could not be sent")
        project = self.mesh.home / self.name
        (project / "tls").mkdir()
        (project / "compose.override.yaml").write_text(RELAYS)
        self.mesh.certify(project / "tls/cert.pem", project / "tls/key.pem", "starttls", "tls")
        self.mesh.cli("deploy", self.name, **images)
        for relay, port in (("starttls", ""), ("tls", "465")):
            secrets = f"SMTP_HOST={relay}\nSMTP_PORT={port}\nSMTP_USER=blog\nSMTP_PASSWORD=p@ss/w0rd\n"
            (self.mesh.home / "smtp.env").write_text(secrets + "SMTP_FROM=blog@example.org\n")
            self.mesh.cli("secrets", "import", self.name, "smtp.env")
            eventually(lambda: self.anonymously(*reset, 302))
            fetch = ("wget", "-qO-", "http://127.0.0.1:8025/api/v1/messages")
            (message,) = json.loads(self.mesh.cli("exec", self.name, "--service", relay, "--", *fetch))["messages"]
            assert message["From"]["Address"] == "blog@example.org" and "Password Reset" in message["Subject"], message


class Miniflux(Web):
    other_images = ("postgres",)
    user = "admin"

    def rejects_strangers(self) -> None:
        self.anonymously("/v1/users", {"username": "eve", "password": GUESS}, 401)

    def sign_in(self) -> None:
        self.headers = {"Authorization": "Basic " + base64.b64encode(f"{self.user}:{self.password}".encode()).decode()}
        assert [it["username"] for it in self.api("/v1/users")] == [self.user]

    def version(self) -> str:
        return str(self.api("/v1/version")["version"])

    def write(self, note: str) -> None:
        self.api("/v1/categories", {"title": note})

    def read(self) -> list[str]:
        return [it["title"] for it in self.api("/v1/categories")]

    def check_settings(self, images: dict[str, str]) -> None:
        """A renamed administrator stays the only user."""
        self.user = "ada"
        status, text = self.request("/v1/users/1", {"username": self.user}, method="PUT")
        assert status < 300, text
        self.mesh.cli("restart", self.name)
        eventually(self.sign_in)


class Forgejo(Web):
    def rejects_strangers(self) -> None:
        self.anonymously("/user/sign_up", f"user_name=eve&email=eve@example.org&password={GUESS}&retype={GUESS}", 403)
        self.anonymously("/", "db_type=sqlite3&admin_name=eve", 405)

    def sign_in(self) -> None:
        self.headers = {"Authorization": "Basic " + base64.b64encode(f"root:{self.password}".encode()).decode()}
        assert [it["login"] for it in self.api("/api/v1/admin/users")] == ["root"]

    def version(self) -> str:
        return str(self.api("/api/v1/version")["version"])

    def write(self, note: str) -> None:
        path = self.own_path(self.api("/api/v1/user/repos", {"name": note, "private": True})["clone_url"])
        self.mesh.run("git", "init", "--initial-branch=main", note)
        (self.mesh.home / note / "file").write_text(note)
        settings = ("user.name=Ada", "user.email=ada@example.org", f"http.extraHeader=Host: {self.host}")
        git = ("git", "-C", note, *(word for it in settings for word in ("-c", it)))
        self.mesh.run(*git, "add", "file")
        self.mesh.run(*git, "commit", "--message=Add a file")
        self.mesh.run(*git, "push", f"http://root:{self.password}@{self.mesh.edge}{path}", "main")

    def read(self) -> list[str]:
        paths = [self.own_path(it["html_url"]) for it in self.api("/api/v1/user/repos")]
        return [self.request(f"/api/v1/repos{path}/raw/file")[1] for path in paths]


class Ghost(Web):
    other_images = ("mysql",)

    def rejects_strangers(self) -> None:
        owner = {"name": "Eve", "email": "eve@example.org", "password": GUESS, "blogTitle": "Mine"}
        self.anonymously("/ghost/api/admin/authentication/setup/", {"setup": [owner]}, 403, "already been completed")

    def sign_in(self) -> None:
        url = self.api("/ghost/api/admin/site/")["site"]["url"]
        assert self.own_path(url) == "/"
        self.headers = {"Origin": url.rstrip("/")}
        answer = self.request("/ghost/api/admin/session/", {"username": "admin@example.com", "password": self.password})
        assert answer[0] == 201, answer

    def version(self) -> str:
        return str(self.api("/ghost/api/admin/config/")["config"]["version"])

    def write(self, note: str) -> None:
        self.api("/ghost/api/admin/posts/", {"posts": [{"title": note, "status": "published"}]})

    def read(self) -> list[str]:
        posts = self.api("/ghost/api/admin/posts/")["posts"]
        return [it["title"] for it in posts if f"<title>{it['title']}" in self.request(self.own_path(it["url"]))[1]]


class NodeRed(Web):
    def rejects_strangers(self) -> None:
        self.anonymously("/flow", {"label": "note by a stranger", "nodes": []}, 401)

    def sign_in(self) -> None:
        form = f"client_id=node-red-admin&grant_type=password&scope=*&username=admin&password={self.password}"
        self.headers = {"Authorization": "Bearer " + self.api("/auth/token", form)["access_token"]}

    def version(self) -> str:
        return str(self.api("/settings")["version"])

    def write(self, note: str) -> None:
        self.api("/flow", {"label": note, "nodes": []})

    def read(self) -> list[str]:
        return [it.get("label", "") for it in self.api("/flows")]


class Database(App):
    """Its own client connects over TCP, by the service's name."""

    # A shell command that gets the password and a query.
    client: str
    rejection: str
    version_query = "select version()"

    def query(self, text: str, password: str | None = None) -> str:
        script = self.client + (" 2>&1 || true" if password else "")
        return self.mesh.cli("exec", self.name, "--", "sh", "-c", script, "sh", password or self.password, text)

    def rejects_strangers(self) -> None:
        self.version()
        answer = self.query(self.version_query, GUESS)
        assert self.rejection in answer, answer

    def sign_in(self) -> None:
        self.query("create table if not exists notes (note text)")

    def version(self) -> str:
        return str(re.findall(r"\d+\.[\d.]+", self.query(self.version_query))[0])

    def write(self, note: str) -> None:
        self.query(f"insert into notes values ('{note}')")

    def read(self) -> list[str]:
        return self.query("select note from notes").split()


class Postgres(Database):
    client = 'PGPASSWORD=$1 psql --host=db --username=postgres -Atc "$2"'
    rejection = "password authentication failed"


class MariaDb(Database):
    client = 'mariadb --host=db --user=root --password=$1 app -Ne "$2"'
    rejection = "Access denied"


class Valkey(Database):
    client = "REDISCLI_AUTH=$1 valkey-cli -e -h db $2"
    rejection = "NOAUTH"
    version_query = "hello"

    def sign_in(self) -> None:
        assert self.query("ping") == "PONG"

    def write(self, note: str) -> None:
        self.query(f"sadd notes {note}")

    def read(self) -> list[str]:
        return self.query("smembers notes").split()


APPS: dict[str, type[App]] = {
    "valkey": Valkey,
    "postgres": Postgres,
    "mariadb": MariaDb,
    "node-red": NodeRed,
    "forgejo": Forgejo,
    "miniflux": Miniflux,
    "wordpress": WordPress,
    "ghost": Ghost,
}
