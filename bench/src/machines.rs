//! Daemons on machines of their own, as far as they can tell: network namespaces with emulated links (`bocage-links`), so that they
//! can be cut apart. Whoever measures with them types verbs at any of them.
use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use bocage_links::{Link, Links};
use bocage_processes::{Mesh, Seat};
use bocage_protocol::resources::Site;
use serde_json::Value;

use crate::{
    demo::{Bocage, typed},
    process::output,
};

/// What must come about before anything is measured does so within this.
const PATIENCE: Duration = Duration::from_mins(3);
/// A deploy is tried again for so long.
const DEPLOY_MAX: Duration = Duration::from_secs(30);

const COMPONENT: &[u8] = include_bytes!("../../examples/guestbook/guestbook.wasm");

/// How a verb ended.
pub(crate) struct Ran {
    pub(crate) code: i32,
    /// Its document; null where it has none.
    pub(crate) said: Value,
}

/// All nodes, running. Their processes end before their hosts do.
pub(crate) struct Machines<'a> {
    bocage: &'a Bocage,
    pub(crate) mesh: Mesh,
    home: tempfile::TempDir,
}

impl<'a> Machines<'a> {
    /// Founds a mesh of operators with a node each, and starts all of it: who hosts, and under which law. `seed` is the links'.
    pub(crate) fn start(
        bocage: &'a Bocage,
        operators: &[(&str, &str)],
        links: (u64, Link),
        change: impl FnOnce(Mesh) -> Mesh,
    ) -> anyhow::Result<Self> {
        let mut seats = Vec::new();
        for (name, law) in operators {
            let (name, site) = ((*name).to_owned(), Site((*name).to_owned()));
            seats.push(Seat { operator: name.clone(), name, jurisdiction: law.parse()?, site });
        }
        Self::start_at(bocage, seats, links, change)
    }

    /// The same for nodes that may share a site or an operator.
    pub(crate) fn start_at(
        bocage: &'a Bocage,
        seats: Vec<Seat>,
        (seed, link): (u64, Link),
        change: impl FnOnce(Mesh) -> Mesh,
    ) -> anyhow::Result<Self> {
        let home = tempfile::tempdir()?;
        let names: Vec<&str> = seats.iter().map(|seat| &*seat.name).collect();
        let links = Links::raise(&names, seed, link)?;
        let mesh = change(Mesh::found(bocage.path(), home.path(), "bench", seats, links)?);
        (0..mesh.seats().len()).try_for_each(|node| mesh.start(node))?;
        let this = Self { bocage, mesh, home };
        until("all know each other", || this.all_know_each_other()).inspect_err(|error| this.show_logs(error))?;
        Ok(this)
    }

    /// Deploys a guestbook through a node, and says what clients call it. `more`: what stands behind `voters` in `[place]`, and any
    /// tables behind it.
    pub(crate) fn deploy(&self, through: usize, name: &str, more: &str) -> anyhow::Result<String> {
        let folder = self.home.path().join("apps").join(name);
        std::fs::create_dir_all(&folder)?;
        std::fs::write(folder.join("guestbook.wasm"), COMPONENT)?;
        let manifest = format!(
            "app = \"{name}\"\n[component]\npath = \"guestbook.wasm\"\n[scale]\nmin = 2\nmax = 4\n[resources]\n\
             cpu = \"0.05\"\nmemory = \"16MiB\"\n[http]\nretry_keyed = true\n[place]\nvoters = 3\n{more}"
        );
        std::fs::write(folder.join("bocage.toml"), manifest)?;
        let began = Instant::now();
        loop {
            match self.ask(through, &["deploy", &folder.to_string_lossy()]) {
                Ok(said) => return Ok(said["host"].as_str().context("a deploy names its host")?.to_owned()),
                Err(error) if began.elapsed() > DEPLOY_MAX => return Err(error),
                Err(_) => std::thread::sleep(Duration::from_millis(250)),
            }
        }
    }

    /// Runs a verb on the host of a node: there its edge answers, too, of which a deploy asks whether the app does.
    pub(crate) fn ask(&self, through: usize, words: &[&str]) -> anyhow::Result<Value> {
        let there = self.mesh.host(through).namespace.command(self.bocage.path());
        let output = self.verb(there, through, words).output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "bocage {}: {said}", words.join(" "));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Runs a command in an app's container, and returns its output.
    pub(crate) fn exec(&self, app: &str, words: &[&str]) -> anyhow::Result<String> {
        output(self.verb(Command::new(self.bocage.path()), 0, &["exec", app]).arg("--").args(words))
    }

    pub(crate) fn home(&self) -> &Path {
        self.home.path()
    }

    /// Runs a verb beside all hosts, which takes less time, and says how it ended.
    pub(crate) fn try_ask(&self, through: usize, words: &[&str]) -> anyhow::Result<Ran> {
        let output = self.verb(Command::new(self.bocage.path()), through, words).output()?;
        let code = output.status.code().context("a verb that was killed")?;
        Ok(Ran { code, said: serde_json::from_slice(&output.stdout).unwrap_or_default() })
    }

    /// At the node's own socket, which is a file: whoever types it need not be on the node's host.
    fn verb(&self, bocage: Command, through: usize, words: &[&str]) -> Command {
        let folder = self.mesh.folder(through).to_string_lossy().into_owned();
        let words = [words, &["--node", &folder]].concat();
        typed(bocage, self.home.path(), &words)
    }

    /// The last words of all nodes, for whoever reads why a run failed.
    pub(crate) fn show_logs(&self, why: &anyhow::Error) {
        eprintln!("{why:#}\n{}", self.mesh.last_words());
    }

    /// Whom a node must know: all under its law; and it has links.
    fn all_know_each_other(&self) -> anyhow::Result<bool> {
        let seats = self.mesh.seats();
        for (number, seat) in seats.iter().enumerate() {
            let status = self.ask(number, &["node", "status"])?;
            let alike = seats.iter().filter(|other| other.jurisdiction == seat.jurisdiction).count();
            if status["known_nodes"] != alike || status["peers"].as_array().is_none_or(Vec::is_empty) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Waits for what must come about.
pub(crate) fn until(what: &str, so: impl Fn() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let said = so();
        if matches!(said, Ok(true)) {
            return Ok(());
        }
        if began.elapsed() > PATIENCE {
            said.with_context(|| format!("{what}: not within {} s", PATIENCE.as_secs()))?;
            anyhow::bail!("{what}: not within {} s", PATIENCE.as_secs());
        }
        std::thread::sleep(Duration::from_millis(250));
    }
}
