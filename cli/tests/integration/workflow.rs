//! A developer's everyday commands, run in a project directory against one demo.
use std::{fs, os::unix::fs::PermissionsExt as _};

use serde_json::{Value, json};

use crate::common::{
    Said,
    hedge::{self, Demo},
    nodes::eventually,
    root, said,
};

const MANIFEST: &str = r#"
app = "shop"
[component]
path = "shop.wasm"
[place]
home = ["FR", "DE", "BE"]
[env]
greeting = "default"
"#;

struct Project {
    demo: Demo,
    deployed: Value,
}

#[test]
fn an_app_is_managed_from_its_directory() {
    let demo = Demo::bare(3);
    demo.person.has("bocage.toml", MANIFEST);
    demo.person.has("shop.wasm", fs::read(root().join("examples/fixtures/exerciser/exerciser.wasm")).unwrap());
    assert!(demo.person.asks(&["plan"])["placed"].is_array());
    let project = Project { deployed: demo.person.asks(&["deploy"]), demo };
    project.open_passes_the_url_to_the_browser();
    project.import_merges_secrets();
    project.invalid_secrets_change_nothing();
    project.restart_keeps_the_scale_release_and_secrets();
    project.unset_deletes_all_or_none();
    project.rollback_waits_for_the_release();
    project.a_stopped_app_cannot_restart();
}

impl Project {
    fn open_passes_the_url_to_the_browser(&self) {
        let person = &self.demo.person;
        let url = format!("{}\n", self.deployed["url"].as_str().unwrap());
        let browser = person.has("browser", "#!/bin/sh\necho \"$1\" > opened\n");
        fs::set_permissions(&browser, fs::Permissions::from_mode(0o755)).unwrap();
        for browser in [browser, person.path("missing")] {
            let opened = said(person.command(&["open"]).env("BROWSER", browser).output().unwrap());
            assert_eq!((opened.code, &opened.out), (0, &url), "{}", opened.err);
        }
        eventually("the browser has the URL", || fs::read_to_string(person.path("opened")).is_ok_and(|it| it == url));
        person.types(&["open", "other", "--no-browser"]).failed(3, &["other"]);
    }

    fn import_merges_secrets(&self) {
        assert_eq!(self.pipe(&["secrets", "import", "shop"], b"KEPT=1\ngreeting=old").code, 0);
        self.demo.person.has(".env", "\u{feff}# shop\r\nexport greeting = 'é $HOME\r\ntwo' # why\r\nEMPTY=\r\n");
        self.demo.person.asks(&["secrets", "import", "shop", ".env"]);
        self.await_greeting("é $HOME\ntwo");
    }

    fn invalid_secrets_change_nothing(&self) {
        let import = ["secrets", "import", "shop"];
        let rejected = self.pipe(&import, b"NEW=hunter2\nhunter2\n");
        rejected.failed(2, &["stdin, line 2", "nothing was imported"]);
        assert!(!rejected.err.contains("hunter2"));
        self.pipe(&import, b"# nothing").failed(2, &["no secrets"]);
        self.pipe(&import, format!("NEW={}", "x".repeat(65_500)).as_bytes()).failed(2, &["too-large"]);
        self.pipe(&["secrets", "set", "shop", "NEW"], b"\xff").failed(2, &["UTF-8", "base64"]);
        self.pipe(&["secrets", "set", "shop", "NEW"], b"a\0b").failed(2, &["NUL"]);
        assert_eq!(self.status()["secrets"], json!(["EMPTY", "KEPT", "greeting"]));
    }

    fn restart_keeps_the_scale_release_and_secrets(&self) {
        self.demo.person.asks(&["scale", "shop", "--min", "2", "--max", "3"]);
        self.restart();
        assert_eq!(self.status()["scale_min"], 2);
        self.await_greeting("é $HOME\ntwo");
    }

    fn unset_deletes_all_or_none(&self) {
        let person = &self.demo.person;
        person.types(&["secrets", "unset", "shop", "KEPT", "TYPO"]).failed(3, &["TYPO", "nothing was deleted"]);
        person.asks(&["secrets", "unset", "shop", "EMPTY"]);
        assert_eq!(self.status()["secrets"], json!(["KEPT", "greeting"]));
        person.asks(&["secrets", "unset", "shop", "KEPT", "greeting"]);
        self.await_greeting("default");
        self.restart();
    }

    fn rollback_waits_for_the_release(&self) {
        let person = &self.demo.person;
        person.has("bocage.toml", format!("{MANIFEST}[resources]\nmemory = \"1 MiB\"\n"));
        person.types(&["deploy", "--name", "starved"]).failed(7, &["not-running", "memory"]);
        person.types(&["deploy"]).failed(7, &["release 1 is still serving"]);
        assert_eq!(person.asks(&["rollback", "shop"])["number"], 3);
        assert!(self.status()["instances"].as_array().unwrap().iter().any(|it| it["release"] == 3));
        person.types(&["rollback", "shop", "--to", "2"]).failed(7, &["release 4 is committed"]);
    }

    fn a_stopped_app_cannot_restart(&self) {
        self.demo.person.asks(&["scale", "shop", "--min", "0", "--max", "0"]);
        self.demo.person.types(&["restart", "shop"]).failed(4, &["stopped", "bocage scale shop"]);
    }

    /// Checks that every instance starts again and that nothing else changes.
    fn restart(&self) {
        let before = self.status();
        let nodes =
            before["instances"].as_array().unwrap().iter().map(|it| self.demo.node(it["node_id"].as_str().unwrap()));
        let logs: Vec<_> = nodes.map(|node| (node, hedge::length(node))).collect();
        self.demo.person.asks(&["restart", "shop"]);
        eventually("every instance restarts", || logs.iter().all(|(node, from)| hedge::said(node, *from, "serves")));
        let after = self.status();
        for field in ["scale_min", "scale_max", "releases", "secrets"] {
            assert_eq!(before[field], after[field], "{field}");
        }
    }

    fn status(&self) -> Value {
        self.demo.person.asks(&["status", "shop"])
    }

    fn pipe(&self, args: &[&str], input: &[u8]) -> Said {
        let input = fs::File::open(self.demo.person.has("input", input)).unwrap();
        said(self.demo.person.command(args).stdin(input).output().unwrap())
    }

    fn await_greeting(&self, expected: &str) {
        let host = self.deployed["host"].as_str().unwrap();
        eventually(expected, || {
            hedge::through(&self.demo.nodes()[0], host, "GET", "/setting").as_deref() == Some(expected)
        });
    }
}
