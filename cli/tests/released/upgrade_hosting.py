#!/usr/bin/python3
"""upgrade_hosting.py OLD_BINARY NEW_BINARY: upgrade.py with runners, a site, a volume, a bucket and cron jobs.

Needs root, the runner's tools, umoci, busybox and boto3.
"""

import json
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from upgrade import Trial, alive, ask, main, need

sys.path.append(str(Path(__file__).parent.parent / "buckets"))
from client import Bucket

Node = dict[str, Any]
# One job for each of these seconds of every minute. A single frequent job would skip ticks while its node restarts,
# and the skipped ticks would hide repeated ones.
TICK_SECONDS = range(0, 60, 8)
HOME = "place.home = ['FR', 'DE', 'BE']"


def content(number: int) -> str:
    """Every second object is large enough to be stored in chunks."""
    return f"object {number}\n" * (20_000 if number % 2 else 1)


class HostingTrial(Trial):
    def __init__(self, old: str, new: str, work: Path) -> None:
        super().__init__(old, new, work)
        # The numbers of acknowledged writes.
        self.files = self.objects = self.pages = 0

    def deploy(self, app: str, manifest: str) -> None:
        file = self.work / f"{app}.toml"
        file.write_text(f"app = '{app}'\n{HOME}\n{manifest}")
        self.hosts[app] = self.json(self.old, "deploy", file)["host"]

    def fill(self) -> None:
        need(all(node["runner_pid"] for node in self.nodes), "this machine cannot run containers")
        subprocess.run(["cli/tests/images/build", self.work / "images", "busybox"], check=True)
        image = f"oci:{self.work}/images/busybox:latest"
        self.deploy("notes", f"container.image = '{image}'\nvolumes.data = {{ path = '/www', size = '64 MiB' }}")
        (self.work / "www").mkdir()
        (self.work / "www/first.txt").write_text(content(1))
        self.publish()
        key = self.work / "photos.json"
        key.write_text(json.dumps(self.json(self.old, "bucket", "create", "photos")))
        self.buckets = {node["edge"]: Bucket(str(key), endpoint=f"http://{node['edge']}") for node in self.nodes}
        shutil.copy("examples/fixtures/probe/probe.wasm", self.work)
        jobs = "".join(
            f"[[cron]]\nname = 'at{at}'\nschedule = '{at} * * * * *'\npath = '/add/0/at{at}'\n" for at in TICK_SECONDS
        )
        self.deploy("ticker", f"component.path = 'probe.wasm'\nscale.min = 3\n{jobs}")
        self.scheduled = self.json(self.old, "status", "ticker")["releases"][0]["deployed_ms"] / 1000
        super().fill()
        self.await_ticks(dict.fromkeys(TICK_SECONDS, 0))

    def publish(self) -> None:
        (self.work / "www/index.html").write_text(f"page {self.pages + 1}")
        self.soon(self.deploy, "pages", "site.path = 'www'")
        self.pages += 1

    def s3(self, edge: str, method: str, number: int, body: str | None = None) -> str:
        return str(ask(edge, self.buckets[edge].presign(method, str(number)), body=body, method=method))

    def write(self) -> None:
        super().write()
        edge = self.nodes[self.objects % len(self.nodes)]["edge"]
        self.soon(self.s3, edge, "PUT", self.objects, content(self.objects))
        self.objects += 1
        script = f"echo {self.files} | dd of=/www/note-{self.files:06} conv=fsync"
        self.soon(self.cli, self.old, "exec", "notes", "--", "sh", "-c", script)
        self.files += 1

    def stop(self, nodes: list[Node], how: signal.Signals) -> None:
        runners = [{"dir": f"{node['dir']}/runner", "pid": node["runner_pid"]} for node in nodes]
        super().stop(nodes + runners, how)
        # From 0.3.0 on, a demo runs them apart from its runners. A new runner starts its own.
        services = [{"dir": f"{node['dir']}/runner", "pid": node.pop("volumes_pid", None)} for node in nodes]
        super().stop([service for service in services if service["pid"]], how)

    def start(self, nodes: list[Node]) -> None:
        for node in nodes:
            folder = f"{node['dir']}/runner"
            with open(f"{folder}.log", "ab") as log:
                command = [self.new, "runner", "--dir", folder, "--socket", f"{folder}.sock"]
                runner = subprocess.Popen(command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            node["runner_pid"] = runner.pid
        super().start(nodes)
        for node in nodes:
            need(alive({"dir": f"{node['dir']}/runner", "pid": node["runner_pid"]}), "a runner did not start")

    def upgrade(self, node: Node) -> None:
        super().upgrade(node)
        for through in self.nodes:
            for command in (["exec", "notes", "true"], ["logs", "notes"]):
                self.soon(self.through, through, command)
        self.publish()
        self.ticks()

    def through(self, node: Node, command: list[str]) -> None:
        """The new CLI, with any mix of old and new relays and destinations."""
        line = [self.new, "--node", node["control"], *command]
        done = subprocess.run(line, env=self.env, capture_output=True, timeout=120, check=False)
        need(done.returncode == 0, f"{command} fails through {node['operator']}: {done.stderr!r}")

    def has_no_conflicts(self) -> None:
        """Voters compare hashes of their whole state, which shows any difference that the old build has left."""
        for app in self.hosts:
            events = self.cli(self.new, "events", app, "--output", "json").decode()
            for kind in ("fault_proven", "state_set_aside", "conflict", "diverge"):
                need(kind not in events, f"{app} has an event with {kind}: {events}")

    def ticks(self) -> dict[int, int]:
        """How often each job has run. An excess is not retried, because a skipped tick could hide it later."""
        counts = {}
        for at in TICK_SECONDS:
            counts[at] = int(self.soon(ask, self.nodes[0]["edge"], f"/get/0/at{at}", self.hosts["ticker"]))
            due = (time.time() - at) // 60 - (self.scheduled - at) // 60
            if counts[at] > due:
                raise AssertionError(f"job at{at} ran {counts[at]} times in {due:.0f} ticks")
        return counts

    def await_ticks(self, before: dict[int, int]) -> None:
        self.soon(lambda: need(all(runs > before[at] for at, runs in self.ticks().items()), "a job does not run"))

    def serves(self, edge: str, app: str, path: str, text: str) -> None:
        need(ask(edge, path, self.hosts[app]) == text, f"{app}{path} has changed")

    def whole(self, binary: str) -> None:
        super().whole(binary)
        edges = list(self.buckets)
        for edge in edges:
            self.soon(self.serves, edge, "pages", "/", f"page {self.pages}")
            self.soon(self.serves, edge, "pages", "/first.txt", content(1))
            self.soon(self.serves, edge, "notes", "/note-000000", "0\n")
        notes = self.soon(self.cli, binary, "exec", "notes", "--", "sh", "-c", "cat /www/note-*")
        need(list(map(int, notes.split())) == list(range(self.files)), "the volume has lost a file")
        for number in range(self.objects):
            found = self.soon(self.s3, edges[(number + 1) % len(edges)], "GET", number)
            need(found == content(number), f"object {number} has changed")
        self.ticks()

    def rules(self, app: str) -> int:
        return int(self.json(self.new, "status", app)["cells"][0]["rules"])

    def has_newest_rules(self) -> None:
        """The app `copy` was created on upgraded nodes, so it shows the newest state machine version."""
        for app in ("ticker", "notes", "pages"):
            need(self.rules(app) >= self.rules("copy"), f"{app} keeps an old state machine version")

    def has_reserve(self) -> None:
        failover = self.json(self.new, "status", "notes")["failover"]
        need(failover["reserved"], f"the volume's app has no reserve: {failover}")

    def fail_a_deploy(self, binary: str) -> None:
        """The release to return to was deployed before the upgrade."""
        file = self.work / "broken.toml"
        file.write_text("container.command = 'false'\n" + (self.work / "notes.toml").read_text())
        command = [binary, "--node", self.nodes[0]["control"], "deploy", str(file)]
        done = subprocess.run(command, env=self.env, capture_output=True, timeout=300, check=False)
        need(done.returncode == 7, f"{binary}: a broken deploy exits with {done.returncode}: {done.stderr!r}")
        self.soon(lambda: need(self.json(self.new, "status", "notes")["rollout"]["phase"] == "healthy", "no revert"))

    def run(self) -> str:
        result = super().run()
        self.step("jobs and writes continue on the newest state machine version")
        self.soon(self.has_newest_rules)
        self.await_ticks(self.ticks())
        self.soon(self.has_newest_rules)
        self.soon(self.has_reserve)
        self.write()
        self.step("a broken deploy fails with either CLI, and is undone")
        for binary in (self.new, self.old):
            self.fail_a_deploy(binary)
        self.whole(self.new)
        self.has_no_conflicts()
        return (
            f"{result}, {self.pages} site releases, {self.files} files, {self.objects} objects, "
            f"{sum(self.ticks().values())} ticks, state machine version {self.rules('ticker')}"
        )

    def end(self) -> None:
        super().end()
        # This stops the dashboard, and removes the containers and mounts of the killed runners.
        subprocess.run([self.new, "demo", "stop", "--quiet", "--dir", self.work / "demo"], env=self.env, check=False)


if __name__ == "__main__":
    sys.exit(main(HostingTrial))
