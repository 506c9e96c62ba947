"""A release command of two words runs once under each kind of entrypoint, and fails the deploy when it fails."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from machine import HERE, Machine, eventually, write_program

DID_NOT_START = 7
DOCKERFILE = "FROM docker.io/library/shell\nCOPY bin /bin\nEXPOSE 8080\n"
ENTRYPOINTS = {
    "none": 'CMD ["tasks", "serve"]',
    "wrapper": 'ENTRYPOINT ["env", "A=b"]\nCMD ["tasks", "serve"]',
    "shell-form": "ENTRYPOINT tasks serve",
    "login-shell": 'ENTRYPOINT ["/bin/bash", "-l", "-c"]\nCMD ["tasks serve"]',
}


def manifest(app: str, rest: str) -> dict[str, str]:
    return {"bocage.toml": f"app = '{app}'\n[container]\nbuild = '.'\n{rest}"}


def expect_one_run(machine: Machine, project: Path, task: str) -> None:
    host = machine.json("deploy", project)["host"]
    assert machine.page(host) == "hello\n"
    eventually(f"{task} is logged", lambda: f"task ran: {task}" in machine.cli("logs", project.name))
    logs = machine.cli("logs", project.name)
    assert logs.count(f"task ran: {task}") == 1, logs


def expect_failure(machine: Machine, project: Path) -> None:
    status, _, errors = machine.attempt(machine.binary, "deploy", project)
    assert status == DID_NOT_START and "release command exited with status 3" in errors, f"{status}: {errors}"


def check_manifest(machine: Machine, app: str, files: dict[str, str]) -> None:
    project = machine.project(app, files | manifest(app, "release_command = 'tasks migrate'"), "tasks")
    expect_one_run(machine, project, "migrate")
    plan = machine.cli("plan", project)
    assert "release_command" not in plan, plan
    expect_failure(machine, machine.project(app, manifest(app, "release_command = 'tasks fail'"), "tasks"))


def check_procfile(machine: Machine, app: str) -> None:
    """There is no manifest, so each deploy keeps the app's other settings."""

    def project(release: str) -> Path:
        files = {"requirements.txt": "", "Procfile": f"\ufeffweb: tasks serve\r\n{release}\r\n"}
        return machine.project(app, files, "tasks")

    expect_one_run(machine, project("release: tasks first"), "first")
    expect_failure(machine, project("release: tasks fail"))
    expect_one_run(machine, project("release: tasks second"), "second")
    # A removed line does not run again.
    expect_one_run(machine, project(""), "second")


def check_other_commands(machine: Machine, app: str) -> None:
    settings = """command = 'tasks serve'
        [[checks]]\ncommand = 'tasks check'\n[[cron]]\nschedule = '* * * * *'\ncommand = 'tasks job'"""
    project = machine.project(app, {"Procfile": "web: tasks fail"} | manifest(app, settings), "tasks")
    assert machine.page(machine.json("deploy", project)["host"]) == "hello\n"
    assert machine.cli("exec", app, "--", "tasks", "two  words", "$HOME") == "task ran: two  words $HOME\n"
    eventually("the job has run", lambda: "task ran: job" in machine.cli("logs", app))


def check_warning(machine: Machine, app: str, files: dict[str, str], advice: str) -> None:
    """Where the Procfile's release line does not run, the deploy says so."""
    project = machine.project(app, files | {"Procfile": "web: tasks serve\nrelease: tasks fail"}, "tasks")
    status, _, errors = machine.attempt(machine.binary, "deploy", project)
    assert status == 0 and advice in errors, f"{status}: {errors}"


@contextmanager
def builder(machine: Machine, name: str) -> Iterator[None]:
    """The stand-in builder, with the real podman and no Docker."""
    machine.publish("shell")
    podman = shutil.which("podman")
    assert podman, "podman is not on the PATH"
    storage = machine.home / "podman"
    options = f"--root={storage} --runroot={storage}.run --tmpdir={storage}.tmp --storage-driver=vfs"
    options += f" --conmon={shutil.which('conmon')} --cgroup-manager=cgroupfs --events-backend=none"
    write_program(machine.home / "bin/podman", f'exec {podman} {options} --network-config-dir={storage}.net "$@"')
    link = machine.home / "bin" / name
    link.symlink_to(HERE / "builders" / name)
    machine.env["BUILDKIT_HOST"] = "unused" if name == "railpack" else ""
    try:
        yield
    finally:
        link.unlink()


def check_builder(machine: Machine, name: str) -> None:
    with builder(machine, name):
        check_manifest(machine, name, {"Procfile": "web: tasks serve\nrelease: tasks fail"})
        check_procfile(machine, f"{name}-procfile")
        check_other_commands(machine, f"{name}-commands")
        compose = {"compose.yaml": "services: {web: {build: ., ports: [8080]}}"}
        check_warning(machine, f"{name}-compose", compose, "copy it to x-bocage.release_command")


def dockerfiles(machine: Machine) -> None:
    machine.publish("shell")
    for app, lines in ENTRYPOINTS.items():
        check_manifest(machine, app, {"Dockerfile": DOCKERFILE + lines})
    files = {"Dockerfile": DOCKERFILE + ENTRYPOINTS["none"]}
    check_warning(machine, "procfile", files, "copy it to release_command")


def railpack(machine: Machine) -> None:
    check_builder(machine, "railpack")


def pack(machine: Machine) -> None:
    check_builder(machine, "pack")
