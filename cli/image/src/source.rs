//! Builds a directory that has no Dockerfile with the user's railpack or pack. Both leave the image in Docker.

use std::{collections::BTreeMap, ffi::OsStr, fs, io, path::Path, process::Stdio};

use bocage_task::blocking;
use tokio::process::Command;
use walkdir::WalkDir;

use crate::{Build, Error, Event, Job, local::Local, tool::Tool};

/// Secrets, history, and dependencies that were installed for the user's machine.
const LEFT_OUT: [&str; 7] = [".env", ".envrc", "master.key", "production.key", ".git", "node_modules", ".venv"];

/// The program that builds a directory without a Dockerfile, given the process's variables.
#[must_use]
pub fn source_builder(environment: &BTreeMap<String, String>) -> Option<&'static str> {
    let path = environment.get("PATH")?;
    let has = |program| std::env::split_paths(path).any(|directory| directory.join(program).is_file());
    if has("railpack") && environment.get("BUILDKIT_HOST").is_some_and(|it| !it.is_empty()) {
        return Some("railpack");
    }
    has("pack").then_some("pack")
}

pub(crate) async fn build(program: &str, build: &Build, tag: &str, job: &Job<'_>) -> Result<Local, Error> {
    let engine = Tool::find(&["docker", "podman"], job).await?;
    let temporary = tempfile::tempdir().map_err(Error::io(&std::env::temp_dir()))?;
    let copy = temporary.path().join("app");
    let (from, to) = (build.context.clone(), copy.clone());
    blocking(move || copy_source(&from, &to)).await?;

    let mut command = Command::new(program);
    command.env_clear().envs(job.environment).stdin(Stdio::null()).stdout(io::stderr()).kill_on_drop(true);
    command.args(["build", "--platform", &format!("linux/{}", job.architecture)]);
    command.args(build.args.iter().map(|(name, value)| format!("--env={name}={value}")));
    command.args(if program == "pack" { [tag, "--path"] } else { ["--name", tag] }).arg(copy);
    (job.options.progress)(Event::Building { tool: program.into() });
    let status = command.status().await.map_err(Error::io(program.as_ref()))?;
    if !status.success() {
        let message = format!("{program} could not build {} ({status})", build.context.display());
        let help = "Fix the error in the builder's output above, or write a Dockerfile with `bocage init`.";
        return Err(Error::new("build-failed", message, help));
    }
    engine.export(tag).await
}

/// Both builders would put `.env` in the image, which the mesh stores unencrypted.
fn copy_source(from: &Path, to: &Path) -> Result<(), Error> {
    let is_left_out =
        |name: &OsStr| name.to_str().is_some_and(|name| LEFT_OUT.contains(&name) || name.starts_with(".env."));
    let from = from.canonicalize().map_err(Error::io(from))?;
    let entries = WalkDir::new(&from).into_iter();
    for entry in entries.filter_entry(|it| it.depth() == 0 || !(is_left_out(it.file_name()) || it.path() == to)) {
        let entry = entry.map_err(io::Error::from).map_err(Error::io(&from))?;
        let path = entry.path();
        let target = to.join(path.strip_prefix(&from).expect("the walk stays below its root"));
        let copied = match entry.file_type() {
            kind if kind.is_dir() => fs::create_dir(target),
            kind if kind.is_file() => fs::copy(path, target).map(drop),
            kind if kind.is_symlink() => bocage_system::copy_link(path, &target),
            _ => Ok(()),
        };
        copied.map_err(Error::io(path))?;
    }
    Ok(())
}
