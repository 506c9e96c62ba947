//! The result of one seed, and the evidence that a failure leaves behind.
use std::{
    fmt, fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde::Serialize;
use serde_json::{Value, json};

use super::{checks::Violation, harness::mesh::Mesh, session::Session};
use crate::process::output;

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) seed: u64,
    pub(super) steps: Vec<&'static str>,
    pub(super) acknowledged_writes: usize,
    pub(super) violations: Vec<Violation>,
    /// The commands that the run executed.
    pub(super) script: String,
    /// The command that runs the same steps again.
    pub(super) replay: String,
    pub(super) logs: Option<PathBuf>,
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, steps, acknowledged_writes, violations, script, replay, logs } = self;
        let Some(logs) = logs else {
            return write!(formatter, "Seed {seed} passed {} steps, with {acknowledged_writes} writes.", steps.len());
        };
        writeln!(formatter, "{script}\nSeed {seed} failed:")?;
        for violation in violations {
            writeln!(formatter, "  {violation}")?;
        }
        write!(formatter, "Logs: {}\nReplay: {replay}", logs.display())
    }
}

/// Prints a benchmark's violations, if it has any, and where its logs are kept.
pub(super) async fn report_violations(
    session: &Session<'_>,
    parent: Option<&Path>,
    name: &str,
    violations: &[Violation],
) -> anyhow::Result<()> {
    for violation in violations {
        eprintln!("{violation}");
    }
    if !violations.is_empty() {
        eprintln!("Logs: {}", keep_logs(session, parent, name, violations).await?.display());
    }
    Ok(())
}

/// Saves the steps, the nodes' logs and what the mesh reports about each app in a new directory, and returns that.
pub(super) async fn keep_logs(
    session: &Session<'_>,
    parent: Option<&Path>,
    name: &str,
    violations: &[Violation],
) -> anyhow::Result<PathBuf> {
    let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
    fs::create_dir_all(&parent)?;
    let directory = tempfile::Builder::new().prefix(&format!("bocage-{name}-")).tempdir_in(parent)?.keep();
    let cli = session.cli();
    fs::write(directory.join("steps.sh"), cli.journal.script())?;
    fs::write(directory.join("violations.json"), serde_json::to_string_pretty(violations)?)?;
    if cli.home().join("apps").exists() {
        output(Command::new("cp").arg("-r").arg(cli.home().join("apps")).arg(&directory))?;
    }
    for node in session.mesh.nodes() {
        for (log, extension) in Mesh::logs(node).into_iter().zip(["log", "runner.log"]) {
            fs::copy(log, directory.join(format!("{}.{extension}", node.operator)))?;
        }
        let offer = cli.operator(node, &["offer", "show"]).query::<Value>().await;
        let offer = offer.unwrap_or_else(|error| json!({ "error": format!("{error:#}") }));
        fs::write(directory.join(format!("{}.offer.json", node.operator)), format!("{offer:#}"))?;
    }
    for app in &session.model.apps {
        for query in [&["status", "--allow-stale"][..], &["events"], &["logs"]] {
            let output = cli.tenant(app.tenant, &[query, &[app.name()]].concat()).text().await;
            let text = output.unwrap_or_else(|error| format!("{error:#}"));
            fs::write(directory.join(format!("{}.{}.json", app.name(), query[0])), text)?;
        }
    }
    Ok(directory)
}
