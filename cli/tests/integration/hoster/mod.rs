//! Setting up a node, and controlling what runs on it.
mod setup;
mod conditions;
mod dominance;
mod health;
mod namespaces;

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command},
};

use serde_json::Value;

use crate::common::{
    Person, Said,
    nodes::{eventually, free_port},
    root, said,
};

const DIR: &str = "data/bocage/node";

/// An operator whose node is in the default directory, and who is also a tenant.
struct Hoster {
    person: Person,
    name: &'static str,
    port: String,
    edge: String,
    control: String,
    /// Precedes every command, as in `prlimit … bocage …`.
    wrapper: Vec<String>,
    daemon: Option<Child>,
}

impl Hoster {
    fn new(name: &'static str) -> Self {
        let [edge, control] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        Self { person: Person::new(), name, port: free_port(), edge, control, wrapper: Vec::new(), daemon: None }
    }

    fn founder(flags: &str) -> Self {
        let mut this = Self::new("a");
        this.create(&format!("mesh found m {flags}"));
        this.start();
        this
    }

    fn invite(&self, host: &str) -> String {
        self.json(&format!("mesh invite --address {host}:{}", self.port))["invite"].as_str().unwrap().into()
    }

    fn recruit(&self, name: &'static str) -> Self {
        let mut other = Self::new(name);
        other.create(&format!("node join {}", self.invite("127.0.0.1")));
        other.start();
        other
    }

    fn create(&self, command: &str) {
        let Self { name, port, edge, control, .. } = self;
        self.json(&format!(
            "{command} --name {name} --site {name} --jurisdiction FR --port {port} --edge {edge} --control {control} \
             --cpu 1 --memory 1GiB --disk 2GiB"
        ));
    }

    fn command(&self, line: &str) -> Command {
        let plain = self.person.command(&[]);
        let mut command = Command::new("env");
        command.args(&self.wrapper).arg(plain.get_program()).args(shlex::split(line).unwrap());
        for (name, value) in plain.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command.current_dir(self.person.home.path());
        command
    }

    fn types(&self, line: &str) -> Said {
        said(self.command(line).output().unwrap())
    }

    fn json(&self, line: &str) -> Value {
        let said = self.types(&format!("{line} -o json"));
        assert_eq!(said.code, 0, "{line}: {}{}", said.out, said.err);
        serde_json::from_str(&said.out).unwrap()
    }

    fn start(&mut self) {
        self.stop();
        let log = File::create(self.person.path("log")).unwrap();
        self.daemon = Some(self.command("node run").stderr(log).spawn().unwrap());
        eventually("the node answers", || self.types("node status").code == 0);
    }

    fn stop(&mut self) {
        if let Some(mut daemon) = self.daemon.take() {
            daemon.kill().unwrap();
            daemon.wait().unwrap();
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.person.path(DIR).join(name)
    }

    fn edit(&self, change: impl FnOnce(&mut toml_edit::DocumentMut)) {
        let mut settings = fs::read_to_string(self.path("bocage.toml")).unwrap().parse().unwrap();
        change(&mut settings);
        fs::write(self.path("bocage.toml"), settings.to_string()).unwrap();
    }

    /// `more` continues the manifest's `[place]` section.
    fn try_deploy(&self, app: &str, more: &str) -> Said {
        fs::copy(root().join("examples/guestbook/guestbook.wasm"), self.person.path("app.wasm")).unwrap();
        self.person
            .has("app.toml", format!("app = '{app}'\ncomponent.path = 'app.wasm'\n[place]\nhome = ['FR']\n{more}"));
        self.types("deploy app.toml -o json")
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
        self.json("node apps").as_array().unwrap().clone()
    }

    fn tenant(&self) -> String {
        self.json("login")["tenant"].as_str().unwrap().into()
    }
}

impl Drop for Hoster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.name, fs::read_to_string(self.person.path("log")).unwrap_or_default());
        }
        self.stop();
    }
}

fn curl(args: &[&str]) -> Said {
    said(Command::new("curl").args(["--silent", "--noproxy", "*", "--max-time", "10"]).args(args).output().unwrap())
}

#[track_caller]
fn refused(said: &Said, why: &str) {
    assert!(said.code != 0 && (said.err.contains(why) || said.out.contains(why)), "{}{}", said.out, said.err);
}
