"""Each framework's project goes through `bocage init`, a build and a deploy, and must see its variables."""

import re
from pathlib import Path

from machine import Machine

CREATE_NEXT_APP = "create-next-app@16.4.3 next --yes --ts --app --empty --use-npm --skip-install --disable-git"
CREATE_SVELTEKIT = "sv@0.17.1 create sveltekit --template minimal --types ts --add sveltekit-adapter=adapter:node"
DJANGO = "django==6.1.4"
SECRET = "must-stay-on-this-machine"
VARIABLES = ["file=from a file", "manifest=from the manifest", "setting=hello"]


def env_files(*prefixes: str) -> dict[str, str]:
    """The production file is as a Windows editor saves it."""
    production = "".join(f'{prefix}FILE="from a ${{KIND}}"\r\n' for prefix in prefixes)
    return {
        ".env": f"KIND=file\n{prefixes[0]}FILE=overridden\nPASSWORD={SECRET}\n",
        ".env.local": f"{prefixes[0]}FILE=local\nPASSWORD={SECRET}\n",
        ".env.production": f"\ufeff{production}PASSWORD={SECRET}\r\n",
    }


def deploy(machine: Machine, project: Path, prefix: str = "", secret: str | None = None) -> str:
    """Follows what `init` prints. Returns the app's hostname."""
    machine.cli("init", project)
    with (project / "bocage.toml").open("a") as manifest:
        manifest.write(f"\n[env]\nGREETING = 'hello'\n{prefix}MANIFEST = 'from the manifest'\n")
    if secret:
        machine.cli("deploy", project, "--no-wait")
        machine.cli("secrets", "set", project.name, secret, stdin="0123456789abcdef" * 2)
    host = str(machine.json("deploy", project)["host"])
    search = ("grep", "-rl", "--exclude-dir=node_modules", SECRET, ".")
    status, found, errors = machine.attempt(machine.binary, "exec", project.name, "--", *search)
    assert (status, found) == (1, ""), f"the image has a secret: {found}{errors}"
    return host


def expect(text: str, parts: list[str]) -> None:
    missing = [part for part in parts if part not in text]
    assert not missing, f"no {missing} in:\n{text[:3000]}"


def asset(machine: Machine, host: str) -> str:
    """The content of the file that the page names."""
    (path,) = re.findall(r"asset=(\S+)", machine.page(host))
    return machine.page(host, path)


def next_js(machine: Machine) -> None:
    machine.publish("node")
    machine.run(*machine.online, "npx", "--yes", *CREATE_NEXT_APP.split(), "--no-agent-feedback")
    host = deploy(machine, machine.project("next", env_files("NEXT_PUBLIC_")), "NEXT_PUBLIC_")
    page = machine.page(host)
    expect(page, VARIABLES)
    # The server would also find them in its environment, but a browser has only what the build compiled.
    scripts = re.findall(r'<script src="([^"]+)"', page)
    expect("".join(machine.page(host, path) for path in scripts), ["from a file", "from the manifest"])


def sveltekit(machine: Machine) -> None:
    machine.publish("node")
    machine.run(*machine.online, "npx", "--yes", *CREATE_SVELTEKIT.split(), "--no-install", "--no-download-check")
    host = deploy(machine, machine.project("sveltekit", env_files("PUBLIC_")), "PUBLIC_")
    expect(machine.page(host), [*VARIABLES, "late=from a file"])
    status, text = machine.request(host, form="a=b")
    assert status == 200, f"a form got {status}: {text}"


def nuxt(machine: Machine) -> None:
    machine.publish("node")
    host = deploy(machine, machine.project("nuxt", env_files("NUXT_PUBLIC_", "VITE_")), "NUXT_PUBLIC_")
    expect(machine.page(host), [*VARIABLES, "compiled=from a file"])


def astro(machine: Machine) -> None:
    machine.publish("node")
    host = deploy(machine, machine.project("astro", env_files("PUBLIC_")), "PUBLIC_")
    expect(machine.page(host), VARIABLES)


def django(machine: Machine) -> None:
    machine.publish("python")
    directory = machine.home / "django"
    directory.mkdir()
    # This machine's Python may be too old for it.
    container = machine.run("buildah", "from", "docker.io/library/python:3.13-slim").strip()
    script = f"python -m venv /venv && /venv/bin/pip install {DJANGO} && /venv/bin/django-admin startproject shop /out"
    machine.run("buildah", "run", f"--volume={directory}:/out", container, "sh", "-c", script)
    machine.run("buildah", "rm", container)
    files = {".env": f"PASSWORD={SECRET}\n", "Procfile": "release: python manage.py check --database default\r\n"}
    host = deploy(machine, machine.project("django", files))
    expect(machine.page(host), ["setting=hello", "users=0"])
    assert machine.cli("logs", "django").count("System check identified no issues") == 1


def symfony(machine: Machine) -> None:
    machine.publish("php", "composer")
    files = {
        ".env": "APP_ENV=dev\nAPP_SECRET=\nDEFAULT_URI=http://localhost\nFILE=overridden\nGREETING=overridden\n",
        ".env.prod": "FILE='from a file'\n",
        ".env.local": f"FILE=local\nPASSWORD={SECRET}\n",
        ".gitignore": "/.env.local\n/.env.*.local\n",
    }
    host = deploy(machine, machine.project("symfony", files))
    expect(machine.page(host), ["env=prod", "debug=false", "file=from a file", "setting=hello"])
    expect(asset(machine, host), ["color: green"])


def laravel(machine: Machine) -> None:
    machine.publish("php", "composer", "node")
    host = deploy(machine, machine.project("laravel", env_files("VITE_")), "VITE_", secret="APP_KEY")
    expect(machine.page(host), ["env=production", "setting=hello", "key=works", "migrations=0"])
    expect(asset(machine, host), ["from a file", "from the manifest", "known-only-to-php"])
