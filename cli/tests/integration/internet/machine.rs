//! A shell with its own home directory and network namespace.

use std::{
    path::Path,
    process::{Child, Command, Stdio},
};

use serde_json::Value;

use crate::{
    common::{Person, Said, said},
    nat::internet::{Host, Internet},
};

pub(super) struct Machine {
    pub(super) name: &'static str,
    pub(super) host: Host,
    pub(super) person: Person,
    servers: Vec<Child>,
}

impl Machine {
    pub(super) fn new(internet: &mut Internet, name: &'static str) -> Self {
        Self { name, host: internet.public(name), person: Person::new(), servers: Vec::new() }
    }

    fn shell(&self, script: &str) -> Command {
        let binaries = Path::new(env!("CARGO_BIN_EXE_bocage")).with_file_name("");
        let (mut shell, home) = (self.host.command("bash"), self.person.home.path());
        shell.env_clear().env("HOME", home).env("XDG_DATA_HOME", home);
        shell.env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()));
        shell.current_dir(home).stdin(Stdio::null()).args(["-eo", "pipefail", "-c", script]);
        shell
    }

    pub(super) fn tries(&self, script: &str) -> Said {
        said(self.shell(script).output().unwrap())
    }

    pub(super) fn sh(&self, script: &str) -> String {
        let said = self.tries(script);
        assert_eq!(said.code, 0, "{}: {script:.200}\n{}{}", self.name, said.out, said.err);
        said.out.trim().to_owned()
    }

    /// `Null` if the command prints no result.
    pub(super) fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.tries(&format!("bocage -o json {arguments}")).out).unwrap_or_default()
    }

    pub(super) fn start(&mut self, server: &str) {
        self.servers.push(self.shell(&format!("exec {server} &>>log")).spawn().unwrap());
    }

    /// Kills the server that was started last.
    pub(super) fn kill(&mut self) {
        let mut server = self.servers.pop().unwrap();
        let _ = server.kill();
        let _ = server.wait();
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.name, self.tries("tail -n 15 log").out);
        }
        while !self.servers.is_empty() {
            self.kill();
        }
    }
}
