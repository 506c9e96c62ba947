//! Runs `bocage` as a tenant or an operator, without holding up the writers on the same thread.
use std::{
    fmt,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::Context as _;
use serde::{Deserialize, de::DeserializeOwned};
use tokio::{process::Command, time::timeout};

use super::journal::{Journal, shell_line};
use crate::demo::{Node, typed};

/// Longer than a container's default start timeout, so that a deploy reports its own failure.
const CHANGE_MAX: Duration = Duration::from_mins(4);
const QUERY_MAX: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tenant(&'static str);

pub(crate) const TENANTS: [Tenant; 3] = [Tenant("ada"), Tenant("ben"), Tenant("cleo")];

impl Tenant {
    /// Below the pilot's home. Its retired keys and its recovery kit have names that begin like this one.
    pub(crate) fn key_file(self) -> String {
        format!("{}.key", self.0)
    }
}

#[derive(Clone)]
pub(crate) struct Cli {
    binary: PathBuf,
    home: PathBuf,
    /// Of every `bocage` process, the nodes' included.
    environment: Vec<(&'static str, String)>,
    pub(crate) journal: Journal,
    /// The nodes that clients use. They avoid a dead node, as DNS or a load balancer would make them.
    entrances: Arc<Mutex<Vec<Node>>>,
}

/// A command that has not run yet.
pub(crate) struct Invocation<'a> {
    cli: &'a Cli,
    arguments: Vec<String>,
}

/// What a failed command prints on its last line.
#[derive(Debug, Deserialize)]
pub(crate) struct Failure {
    pub(crate) code: String,
    message: String,
}

impl Cli {
    pub(super) fn new(binary: &Path, home: &Path, environment: Vec<(&'static str, String)>) -> Self {
        let journal = Journal::new();
        for (name, value) in &environment {
            journal.command(format!("export {name}={value}"));
        }
        Self { binary: binary.to_owned(), home: home.to_owned(), environment, journal, entrances: Arc::default() }
    }

    /// Later commands use this binary.
    pub(crate) fn install(&mut self, binary: &Path) {
        self.journal.comment(format!("bocage is now {}", binary.display()));
        binary.clone_into(&mut self.binary);
    }

    pub(crate) fn home(&self) -> &Path {
        &self.home
    }

    pub(crate) fn tenant(&self, tenant: Tenant, arguments: &[&str]) -> Invocation<'_> {
        let key = tenant.key_file();
        let node = self.entrance(TENANTS.iter().take_while(|other| **other != tenant).count());
        self.invocation(&[&["--key", &key, "--node", &node.control], arguments].concat())
    }

    pub(crate) fn operator(&self, node: &Node, arguments: &[&str]) -> Invocation<'_> {
        self.invocation(&[arguments, &["--dir", &format!("demo/{}", node.operator)]].concat())
    }

    /// Spreads clients over the living nodes.
    pub(crate) fn entrance(&self, client: usize) -> Node {
        let entrances = self.entrances.lock().expect("no thread panics with the entrances");
        entrances[client % entrances.len()].clone()
    }

    pub(crate) fn entrances(&self) -> Vec<Node> {
        self.entrances.lock().expect("no thread panics with the entrances").clone()
    }

    pub(super) fn set_entrances(&self, nodes: Vec<Node>) {
        *self.entrances.lock().expect("no thread panics with the entrances") = nodes;
    }

    pub(super) fn close_entrance(&self, node: &Node) {
        self.entrances.lock().expect("no thread panics with the entrances").retain(|it| it.operator != node.operator);
    }

    pub(crate) fn open_entrance(&self, node: &Node) {
        self.close_entrance(node);
        self.entrances.lock().expect("no thread panics with the entrances").push(node.clone());
    }

    /// Runs another program, records it in the journal, and returns its standard output.
    pub(crate) async fn tool(&self, program: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let line = shell_line(program, arguments.iter().copied());
        self.journal.command(line.clone());
        let output = Command::new(program).args(arguments).current_dir(&self.home).output().await?;
        anyhow::ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    pub(super) fn environment(&self) -> impl Iterator<Item = (&str, &str)> {
        self.environment.iter().map(|(name, value)| (*name, value.as_str()))
    }

    pub(super) fn command(&self) -> std::process::Command {
        let mut command = typed(std::process::Command::new(&self.binary), &self.home, &[]);
        command.current_dir(&self.home).envs(self.environment());
        command
    }

    fn invocation(&self, arguments: &[&str]) -> Invocation<'_> {
        Invocation { cli: self, arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect() }
    }
}

impl Invocation<'_> {
    /// Runs a command that changes nothing, and so stays out of the journal.
    pub(crate) async fn query<T: DeserializeOwned>(self) -> anyhow::Result<T> {
        let output = self.text().await?;
        serde_json::from_str(&output).with_context(|| format!("cannot parse the output of {}", self.line()))
    }

    /// The same, without parsing the output.
    pub(crate) async fn text(&self) -> anyhow::Result<String> {
        self.output(QUERY_MAX).await
    }

    /// Returns its standard output. The error contains a [`Failure`] if the command printed one.
    pub(crate) async fn run(self) -> anyhow::Result<String> {
        self.run_within(CHANGE_MAX).await
    }

    pub(crate) async fn run_within(self, patience: Duration) -> anyhow::Result<String> {
        self.cli.journal.command(self.line());
        self.output(patience).await
    }

    pub(crate) async fn kill_after(self, delay: Duration) -> anyhow::Result<()> {
        self.cli.journal.command(format!("timeout -s KILL {:.3} {}", delay.as_secs_f64(), self.line()));
        let mut child = self.command().stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        match timeout(delay, child.wait()).await {
            Ok(status) => self.cli.journal.comment(format!("it ended first, with {}", status?)),
            Err(_) => child.kill().await?,
        }
        Ok(())
    }

    async fn output(&self, patience: Duration) -> anyhow::Result<String> {
        let output = timeout(patience, self.command().output()).await;
        let output = output.with_context(|| format!("{} did not end in {patience:?}", self.line()))??;
        if output.status.success() {
            return Ok(String::from_utf8(output.stdout)?);
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        let error = match serde_json::from_str::<Failure>(stderr.lines().last().unwrap_or_default()) {
            Ok(failure) => anyhow::Error::new(failure),
            Err(_) => anyhow::anyhow!("{}: {}", output.status, stderr.trim()),
        };
        Err(error.context(self.line()))
    }

    fn command(&self) -> Command {
        let mut command = Command::from(self.cli.command());
        command.args(&self.arguments).kill_on_drop(true);
        command
    }

    fn line(&self) -> String {
        shell_line("bocage", self.arguments.iter().map(String::as_str))
    }
}

impl Failure {
    pub(crate) fn has_code(error: &anyhow::Error, code: &str) -> bool {
        error.downcast_ref::<Self>().is_some_and(|failure| failure.code == code)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "error[{}]: {}", self.code, self.message)
    }
}

impl std::error::Error for Failure {}
