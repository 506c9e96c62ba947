//! Setting up a node, and controlling what runs on it.
mod setup;
mod conditions;
mod dominance;
mod health;
mod namespaces;
mod operating;

use std::{fs, process::Command};

use serde_json::Value;

use crate::common::{Said, hoster::Hoster, nodes::eventually, root, said};

impl Hoster {
    /// `more` continues the manifest's `[place]` section.
    fn try_deploy(&self, app: &str, more: &str) -> Said {
        fs::copy(root().join("examples/guestbook/guestbook.wasm"), self.person.path("app.wasm")).unwrap();
        self.person
            .has("app.toml", format!("app = '{app}'\ncomponent.path = 'app.wasm'\n[place]\nhome = ['FR']\n{more}"));
        self.attempt("deploy app.toml -o json")
    }

    /// Retries while offers spread, and returns the app's hostname.
    fn deploy(&self, app: &str, more: &str) -> String {
        let mut result = String::new();
        eventually("the deploy succeeds", || {
            let said = self.try_deploy(app, more);
            eprint!("{}", said.err);
            result = said.out;
            said.code == 0
        });
        serde_json::from_str::<Value>(&result).unwrap()["host"].as_str().unwrap().into()
    }

    fn sign(&self, host: &str, text: &str) {
        let (host, url) = (format!("Host: {host}"), format!("{}/entries", self.edge));
        eventually("the write succeeds", || curl(&["--fail", "-H", &host, "-d", text, &url]).code == 0);
    }

    fn serves(&self, host: &str, text: &str) {
        let (host, url) = (format!("Host: {host}"), format!("{}/entries?after=0", self.edge));
        eventually("the entry is served", || curl(&["--fail", "-H", &host, &url]).out.contains(text));
    }

    fn get(&self, path: &str) -> String {
        curl(&[&format!("{}{path}", self.control)]).out
    }

    fn apps(&self) -> Vec<Value> {
        self.ask("node apps").as_array().unwrap().clone()
    }

    fn tenant(&self) -> String {
        self.ask("login")["tenant"].as_str().unwrap().into()
    }
}

fn curl(args: &[&str]) -> Said {
    said(Command::new("curl").args(["--silent", "--noproxy", "*", "--max-time", "10"]).args(args).output().unwrap())
}

#[track_caller]
fn refused(said: &Said, why: &str) {
    assert!(said.code != 0 && (said.err.contains(why) || said.out.contains(why)), "{}{}", said.out, said.err);
}
