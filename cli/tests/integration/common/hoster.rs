//! An operator who sets up and runs one node, and who is also a tenant.
use std::{
    fs::{self, File},
    ops::Deref,
    path::PathBuf,
};

use super::{
    Person,
    network::Host,
    nodes::{Running, eventually, free_port},
};

/// Where the CLI looks for a node without `--dir`.
const DEFAULT_DIR: &str = "data/bocage/node";

pub(crate) struct Hoster {
    /// First, so that the processes stop before their directories are removed.
    servers: Vec<Running>,
    pub(crate) person: Person,
    pub(crate) name: &'static str,
    /// The node's directory in the home directory, unless it is the default one.
    pub(crate) dir: Option<&'static str>,
    /// The addresses that [`Self::create`] gives the node.
    pub(crate) port: String,
    pub(crate) edge: String,
    pub(crate) control: String,
    host: Option<Host>,
}

impl Hoster {
    pub(crate) fn new(name: &'static str) -> Self {
        Self::of(Person::new(), name)
    }

    pub(crate) fn of(person: Person, name: &'static str) -> Self {
        let [edge, control] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        Self { servers: Vec::new(), person, name, dir: None, port: free_port(), edge, control, host: None }
    }

    /// Runs every command on a machine of an emulated network.
    pub(crate) fn on(host: Host, name: &'static str) -> Self {
        let person = Person { wrapper: host.wrapper(), ..Person::new() };
        Self { host: Some(host), ..Self::of(person, name) }
    }

    pub(crate) fn host(&self) -> &Host {
        self.host.as_ref().expect("it is in an emulated network")
    }

    pub(crate) fn founder(flags: &str) -> Self {
        let mut this = Self::new("a");
        this.create(&format!("mesh found m {flags}"));
        this.start();
        this
    }

    pub(crate) fn invite(&self, host: &str) -> String {
        self.ask(&format!("mesh invite --address {host}:{}", self.port))["invite"].as_str().unwrap().into()
    }

    pub(crate) fn recruit(&self, name: &'static str) -> Self {
        let mut other = Self::new(name);
        other.create(&format!("node join {}", self.invite("127.0.0.1")));
        other.start();
        other
    }

    pub(crate) fn create(&self, command: &str) {
        let Self { name, port, edge, control, .. } = self;
        self.ask(&format!(
            "{command} --name {name} --site {name} --jurisdiction FR --port {port} --edge {edge} --control {control} \
             --cpu 1 --memory 1GiB --disk 2GiB"
        ));
    }

    /// Starts or restarts the node, and waits until it answers.
    pub(crate) fn start(&mut self) {
        self.stop();
        let dir = self.dir.map(|dir| format!("--dir {dir}")).unwrap_or_default();
        self.spawn(&format!("bocage node run {dir}"));
        eventually("the node answers", || self.attempt(&format!("node status {dir}")).code == 0);
    }

    /// Starts a server, with its output in the file `log`.
    pub(crate) fn spawn(&mut self, server: &str) {
        let log = File::options().create(true).append(true).open(self.path("log")).unwrap();
        let running = Running::spawn(self.shell(&format!("exec {server} >&2")), log);
        self.servers.push(running);
    }

    /// Kills the server that was started last.
    pub(crate) fn stop(&mut self) {
        self.servers.pop();
    }

    /// A path in the node's directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path(self.dir.unwrap_or(DEFAULT_DIR)).join(name)
    }

    pub(crate) fn edit(&self, change: impl FnOnce(&mut toml_edit::DocumentMut)) {
        let mut settings = fs::read_to_string(self.file("bocage.toml")).unwrap().parse().unwrap();
        change(&mut settings);
        fs::write(self.file("bocage.toml"), settings.to_string()).unwrap();
    }
}

impl Deref for Hoster {
    type Target = Person;

    fn deref(&self) -> &Person {
        &self.person
    }
}
