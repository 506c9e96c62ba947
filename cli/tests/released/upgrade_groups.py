#!/usr/bin/python3
"""upgrade_groups.py OLD_BINARY NEW_BINARY: a group that 0.3.0 deployed, before, during and after a rolling upgrade.

Needs what upgrade_hosting.py needs.
"""

import signal
import subprocess
import sys

from upgrade import ask, main, need
from upgrade_hosting import HostingTrial

COMPOSE = """name: shop
services:
  store:
    image: {image}
    command: sh -c 'test -e /data/kept || hostname > /data/kept; echo {store} > /data/version; exec httpd -f -h /data'
    volumes: ['data:/data']
    healthcheck: {{test: wget -qO- 127.0.0.1/version, interval: 1s}}
  web:
    image: {image}
    command: sh -ec '{before}; echo {web} $$(wget -qO- store/version) $$WORD > /www/index.html; exec httpd -f -h /www'
    ports: [80]
    depends_on: {{store: {{condition: service_healthy}}}}
    deploy: {{replicas: 2}}
volumes: {{data: {{}}}}
"""


class GroupTrial(HostingTrial):
    def compose(self, web: int, store: int, before: str = "true") -> str:
        file = self.work / "compose.yaml"
        image = f"oci:{self.work}/images/busybox:latest"
        file.write_text(COMPOSE.format(image=image, web=web, store=store, before=before))
        return str(file)

    def shows(self, text: str, app: str = "shop") -> None:
        for node in self.nodes:
            self.soon(self.serves, node["edge"], app, "/", f"{text}\n")

    def in_store(self, *command: str) -> bytes:
        return bytes(self.cli(self.new, "exec", "shop", "--service", "store", "--", *command))

    def is_undone(self, page: str) -> None:
        version = self.in_store("cat", "/data/version")
        command = [self.new, "--node", self.nodes[0]["control"], "deploy", self.compose(9, 9, before="false")]
        done = subprocess.run(command, env=self.env, capture_output=True, timeout=300, check=False)
        need(done.returncode == 7 and b"All of shop is back" in done.stderr, f"a broken deploy: {done.stderr!r}")
        need(self.in_store("cat", "/data/version") == version, "the store keeps the broken deploy")
        self.shows(page)

    def has_operations(self) -> None:
        need(min(self.rules("shop"), self.rules("shop-web")) >= 30, "a part keeps an old state machine version")

    def run(self) -> str:
        old, new = self.old, self.new
        self.step("OLD deploys a group")
        self.nodes = self.json(old, "demo", "--detach", "--dir", self.work / "demo")["nodes"]
        subprocess.run(["cli/tests/images/build", self.work / "images", "busybox"], check=True)
        self.hosts["shop"] = self.json(old, "deploy", self.compose(1, 1))["host"]
        self.shows("1 1")
        kept = self.in_store("cat", "/data/kept")

        self.step("NEW takes the steps itself on OLD's nodes")
        self.cli(new, "deploy", self.compose(2, 2))
        self.cli(new, "secrets", "set", "shop", "WORD", stdin=b"one")
        self.is_undone("2 2 one")
        self.cli(new, "rollback", "shop", "--to", "1")
        self.shows("1 1 one")

        for number, node in enumerate(self.nodes):
            self.step(f"rolling upgrade of {node['operator']}")
            self.stop([node], signal.SIGTERM)
            self.start([node])
            self.soon(ask, node["edge"], "/", self.hosts["shop"])
            if number == 0:
                self.soon(self.cli, new, "restart", "shop")
            self.shows("1 1 one")

        self.step("the nodes finish a deploy and undo a broken one")
        self.soon(self.has_operations)
        self.cli(new, "deploy", self.compose(3, 3), "--no-wait")
        self.shows("3 3 one")
        self.is_undone("3 3 one")
        need(self.json(new, "status", "shop")["group_operation"]["state"] == "failed", "the CLI took the steps")

        self.step("an export holds the whole group")
        self.cli(new, "export", "shop", self.work / "shop.bocage")
        self.hosts["copy"] = self.json(new, "import", self.work / "shop.bocage", "--name", "copy")["host"]
        self.shows("3 3 one", "copy")

        self.step("OLD's CLI still changes it, and NEW rolls that back")
        self.cli(old, "deploy", self.compose(4, 4))
        self.shows("4 4 one")
        self.cli(new, "rollback", "shop")
        self.shows("3 3 one")
        need(self.in_store("cat", "/data/kept") == kept, "the volume has changed")
        self.has_no_conflicts()
        return f"{len(self.nodes)} nodes, state machine version {self.rules('shop')}"


if __name__ == "__main__":
    sys.exit(main(GroupTrial))
