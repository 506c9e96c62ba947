#!/usr/bin/env python3
"""upgrade.py OLD_BINARY NEW_BINARY: does a mesh that OLD made survive an upgrade to NEW?

Run from the project root (it reads examples/). Linux, standard library, 127.0.0.1 only; ends all that it started.
OLD starts a demo and fills it. Nodes are restarted with NEW one by one under writes, then killed and started all at once.
Exit 0 or 1; the last line is the result. UPGRADE_KEEP=1 keeps the folder; UPGRADE_PATIENCE is the seconds for each wait (120).
"""

import http.client
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

PATIENCE = float(os.environ.get("UPGRADE_PATIENCE", 120))
SECRET = "s3cret of the old version"
VALUES = {"plain": b"value", "clé 世界": "été".encode(), "bytes": bytes(range(256)), "large": bytes(range(251)) * 2000}
NETWORK = (OSError, http.client.HTTPException)


class Wrong(Exception):
    """Not as it should be, perhaps not yet."""


def need(holds, why):
    if not holds:
        raise Wrong(why)


def ask(address, path, host=None, body=None, key=None, method=None):
    need(address.startswith("127.0.0.1:"), f"{address} is not loopback")
    link = http.client.HTTPConnection(address, timeout=20)
    try:
        headers = {name: value for name, value in (("Host", host), ("Idempotency-Key", key)) if value}
        link.request(method or ("GET" if body is None else "POST"), path, body, headers)
        answer = link.getresponse()
        text = answer.read().decode(errors="replace")
    finally:
        link.close()
    need(answer.status < 300, f"{host or address}{path}: {answer.status} {text[:200]}")
    return text


def alive(node):
    """Whether the pid is still this node: pids are used again."""
    try:
        return os.fsencode(node["dir"]) in Path(f"/proc/{node['pid']}/cmdline").read_bytes().split(b"\0")
    except OSError:
        return False


class Trial:
    def __init__(self, old, new, work):
        self.old, self.new, self.work = old, new, work
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("BOCAGE_")}
        self.env.update({f"XDG_{kind}_HOME": str(work / kind.lower()) for kind in ("DATA", "CONFIG", "CACHE")})
        self.nodes, self.children, self.hosts = [], {}, {}
        self.entries, self.values = {}, dict(VALUES)  # all that was acknowledged: text -> id, key -> value
        self.visits = self.visits_unsure = self.retries = 0
        self.enough, self.writer_broke, self.doing = threading.Event(), None, "start"

    def step(self, doing):
        self.doing = doing
        print(doing, flush=True)

    def cli(self, binary, *words, stdin=b""):
        node = ["--node", self.nodes[0]["control"]] if self.nodes else []
        done = subprocess.run(
            [binary, *node, *map(str, words)], input=stdin, env=self.env, capture_output=True, timeout=300
        )
        need(
            done.returncode == 0,
            f"{binary} {' '.join(map(str, words))}: exit {done.returncode}: {done.stderr.decode()[-400:]}",
        )
        return done.stdout

    def json(self, binary, *words):
        return json.loads(self.cli(binary, *words, "--output", "json"))

    def soon(self, check, *arguments):
        end = time.monotonic() + PATIENCE
        while True:
            for folder, child in list(self.children.items()):
                if child.poll() is not None and folder in self.children:
                    raise Wrong(
                        f"{Path(folder).name} ended with {child.returncode}: {Path(folder, 'log').read_text()[-300:]}"
                    )
            try:
                return check(*arguments)
            except (Wrong, *NETWORK):
                if time.monotonic() > end:
                    raise
                time.sleep(0.3)

    def stop(self, nodes, how):
        children = [self.children.pop(node["dir"]) for node in nodes if node["dir"] in self.children]
        for child in children:
            child.send_signal(how)
        for node in filter(alive, nodes):
            try:
                os.kill(node["pid"], how)
            except ProcessLookupError:
                pass
        end = time.monotonic() + 40
        while any(map(alive, nodes)):
            need(time.monotonic() < end, "a node did not stop within 40 s")
            time.sleep(0.05)
        for child in children:
            child.wait(40)
        time.sleep(0.5)  # a process loses its command line before its ports

    def start(self, nodes):
        for node in nodes:
            with open(Path(node["dir"], "log"), "ab") as log:
                child = subprocess.Popen(
                    [self.new, "node", "run", "--dir", node["dir"]],
                    env=self.env,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            node["pid"], self.children[node["dir"]] = child.pid, child
        for node in nodes:
            self.soon(ask, node["control"], "/readyz")

    def write(self):
        """One entry, repeated under its key until it is acknowledged; one visit, never repeated."""
        text = f"entry-{len(self.entries)}"

        def sign():
            edge = self.nodes[(len(self.entries) + self.retries) % len(self.nodes)]["edge"]
            self.retries += 1
            self.entries[text] = json.loads(ask(edge, "/entries", self.hosts["guestbook"], text, text))["id"]
            self.retries -= 1
            return edge

        edge = self.soon(sign)
        try:
            ask(edge, "/visits", self.hosts["visits"], "")
            self.visits += 1
        except ConnectionRefusedError:
            pass
        except (Wrong, *NETWORK):
            self.visits_unsure += 1

    def keep_writing(self):
        try:
            while not self.enough.wait(0.05):
                self.write()
        except Exception as error:
            self.writer_broke = error

    def running(self, binary, app):
        status = self.json(binary, "status", app)
        count = sum(it["state"] == "running" and not it.get("away") for it in status["instances"])
        need(count >= status["scale_min"], f"{app} runs {count} of {status['scale_min']} instances")

    def has_entries(self, edge, host, entries):
        found = []
        while page := json.loads(ask(edge, f"/entries?after={found[-1][1] if found else 0}", host)):
            found += [(entry["text"], entry["id"]) for entry in page]
        found, wanted = {pair for pair in found if pair[0].startswith("entry-")}, set(entries.items())
        need(found == wanted, f"entries: {len(wanted - found)} lost, {len(found - wanted)} doubled or unknown")

    def has_visits(self):
        counts = {json.loads(ask(node["edge"], "/", self.hosts["visits"]))["visits"] for node in self.nodes}
        most = self.visits + self.visits_unsure
        need(
            len(counts) == 1 and self.visits <= min(counts) <= most,
            f"visits: {sorted(counts)}, wanted {self.visits} to {most}",
        )

    def has_secret(self, edge, host):
        need(ask(edge, "/setting", host) == SECRET, "the guest does not get its secret")

    def has_values(self, binary, app, values):
        for key, value in values.items():
            need(self.cli(binary, "kv", "get", app, key) == value, f"kv {key!r} of {app} has changed")
        need(b"deleted" not in self.cli(binary, "kv", "list", app), "a deleted key is back")

    def whole(self, binary):
        for node in self.nodes:
            self.soon(self.has_entries, node["edge"], self.hosts["guestbook"], self.entries)
            self.soon(self.has_secret, node["edge"], self.hosts["keeper"])
        self.soon(self.has_visits)
        self.soon(self.has_values, binary, "guestbook", self.values)

    def fill(self):
        self.hosts["visits"] = self.json(self.old, "deploy", "examples/visits")["host"]
        # The exerciser says its secret `greeting` at /setting: so the value is checked, not only the name.
        shutil.copy("examples/fixtures/exerciser/exerciser.wasm", self.work)
        manifest = self.work / "keeper.toml"
        manifest.write_text(
            'app = "keeper"\n[component]\npath = "exerciser.wasm"\n[place]\nhome = ["FR", "DE", "BE"]\n'
        )
        self.hosts["keeper"] = self.json(self.old, "deploy", manifest)["host"]
        self.cli(self.old, "secrets", "set", "keeper", "greeting", stdin=SECRET.encode())
        for key, value in {**VALUES, "deleted": b"x"}.items():
            self.cli(self.old, "kv", "set", "guestbook", key, "-", stdin=value)
        self.cli(self.old, "kv", "delete", "guestbook", "deleted")
        for _ in range(30):
            self.write()

    def upgrade(self, node):
        self.step(f"rolling upgrade of {node['operator']}")
        self.stop([node], signal.SIGTERM)
        self.start([node])
        for app in self.hosts:
            self.soon(self.running, self.old, app)
        self.soon(ask, node["edge"], "/entries", self.hosts["guestbook"])
        goal = len(self.entries) + 15
        self.soon(lambda: need(len(self.entries) >= goal, f"writes do not go on: {self.writer_broke}"))

    def run(self):
        old, new = self.old, self.new
        self.step("OLD starts a demo and fills it")
        demo = self.json(old, "demo", "--detach", "--dir", self.work / "demo")
        self.nodes, self.hosts["guestbook"] = demo["nodes"], demo["app"]["host"]
        self.fill()
        self.whole(old)
        exported = dict(self.entries)
        for app in ("guestbook", "keeper"):
            self.cli(old, "export", app, self.work / f"{app}.tar")

        writer = threading.Thread(target=self.keep_writing, daemon=True)
        writer.start()
        for node in self.nodes:
            self.upgrade(node)
        self.enough.set()
        writer.join()
        need(not self.writer_broke, f"a write failed: {self.writer_broke}")
        self.step("data after the rolling upgrade")
        self.whole(new)

        self.step("all are killed at once and started again")
        self.stop(self.nodes, signal.SIGKILL)
        self.start(self.nodes)
        self.whole(new)
        self.write()

        self.step("OLD's CLI against NEW's nodes")
        for words in ("apps", "status guestbook", "releases guestbook", "logs guestbook", "plan examples/visits"):
            self.soon(self.cli, old, *words.split())
        need(b"greeting" in self.cli(old, "secrets", "list", "keeper"), "the secret is not listed")
        self.cli(old, "node", "status")
        self.cli(old, "secrets", "set", "keeper", "other", stdin=b"x")
        self.cli(old, "kv", "set", "guestbook", "late", "by old")
        self.values["late"] = b"by old"
        self.cli(old, "deploy", "examples/visits")
        self.cli(old, "export", "guestbook", self.work / "late.tar")
        self.whole(old)

        self.step("NEW imports OLD's bundles")
        edge = self.nodes[0]["edge"]
        copy = self.json(new, "import", self.work / "guestbook.tar", "--name", "copy")
        self.soon(self.has_entries, edge, copy["host"], exported)
        self.soon(self.has_values, new, "copy", VALUES)
        copy = self.json(new, "import", self.work / "keeper.tar", "--name", "keeper-copy")
        self.soon(self.has_secret, edge, copy["host"])
        return (
            f"{len(self.nodes)} nodes, {len(self.entries)} entries ({self.retries} retries), {self.visits} visits "
            f"({self.visits_unsure} unsure), {len(self.values)} values, 1 secret, 2 bundles whole"
        )

    def end(self):
        self.enough.set()
        record = self.work / "demo" / "demo.json"
        if not self.nodes and record.exists():
            self.nodes = json.loads(record.read_text())["nodes"]
        self.stop(self.nodes, signal.SIGKILL)


def main(kind=Trial):
    if len(sys.argv) != 3 or not Path("examples/visits").is_dir():
        print("upgrade: FAIL: usage, from the project root: upgrade.py OLD_BINARY NEW_BINARY")
        return 1
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    work = Path(tempfile.mkdtemp(prefix="upgrade-")).resolve()
    trial = kind(*(os.path.abspath(shutil.which(name) or name) for name in sys.argv[1:]), work)
    try:
        code, result = 0, f"PASS: {trial.run()}"
    except (Exception, KeyboardInterrupt) as error:
        code, result = 1, f"FAIL at '{trial.doing}': {error if isinstance(error, Wrong) else repr(error)}"
    finally:
        trial.end()
        if os.environ.get("UPGRADE_KEEP"):
            print(f"kept: {work}")
        else:
            shutil.rmtree(work, ignore_errors=True)
    print("upgrade:", *result.split())
    return code


if __name__ == "__main__":
    sys.exit(main())
