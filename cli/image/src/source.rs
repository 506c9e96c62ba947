//! Builds a directory that has no Dockerfile with the user's railpack or pack. Both leave the image in Docker,
//! or in podman if that stands in for it.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs, io,
    path::{Path, PathBuf},
    process::Stdio,
};

use bocage_task::blocking;
use tokio::process::Command;
use walkdir::WalkDir;

use crate::{Build, Error, Event, Job, local::Local, tool::Tool};

/// Secrets, history, and dependencies that were installed for the user's machine.
const LEFT_OUT: [&str; 7] = [".env", ".envrc", "master.key", "production.key", ".git", "node_modules", ".venv"];

/// Where pack looks by default. podman's installers may link their own socket there.
const DOCKER_SOCKET: &str = "/var/run/docker.sock";

/// The program that builds a directory without a Dockerfile, given the process's variables.
#[must_use]
pub fn source_builder(environment: &BTreeMap<String, String>) -> Option<&'static str> {
    let has = |program| locate(program, environment).is_some();
    if has("railpack") && environment.get("BUILDKIT_HOST").is_some_and(|it| !it.is_empty()) {
        return Some("railpack");
    }
    has("pack").then_some("pack")
}

fn locate(program: &str, environment: &BTreeMap<String, String>) -> Option<PathBuf> {
    std::env::split_paths(environment.get("PATH")?).map(|directory| directory.join(program)).find(|path| path.is_file())
}

pub(crate) async fn build(
    program: &str,
    build: &Build,
    files: &BTreeMap<String, String>,
    tag: &str,
    job: &Job<'_>,
) -> Result<Local, Error> {
    let engine = Tool::find(&["docker", "podman"], job).await?;
    let temporary = tempfile::tempdir().map_err(Error::io(&std::env::temp_dir()))?;
    let mut command = Command::new(program);
    command.env_clear().envs(job.environment).stdin(Stdio::null()).stdout(io::stderr()).kill_on_drop(true);
    command.args(["build", "--platform", &format!("linux/{}", job.architecture)]);
    if engine.is("podman") {
        if program == "pack" {
            command.args(podman_socket_flag(job)?);
        } else {
            command.env("PATH", path_with_podman_as_docker(temporary.path(), job)?);
        }
    }

    let copy = temporary.path().join("app");
    let (from, to, files) = (build.context.clone(), copy.clone(), files.clone());
    blocking(move || copy_source(&from, &to).and_then(|()| write_files(&files, &to))).await?;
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

/// pack talks to Docker's socket, and mounts that in its build containers unless it is told to use `DOCKER_HOST`.
fn podman_socket_flag(job: &Job<'_>) -> Result<Option<&'static str>, Error> {
    if job.variable("DOCKER_HOST").is_some() {
        // Elsewhere the containers run in a virtual machine, which does not see this machine's sockets.
        return Ok(cfg!(target_os = "linux").then_some("--docker-host=inherit"));
    }
    if Path::new(DOCKER_SOCKET).exists() {
        return Ok(None);
    }
    let help = "Run `podman system service --time=0 unix://SOCKET` and set DOCKER_HOST=unix://SOCKET, or write a \
                Dockerfile with `bocage init`.";
    Err(Error::new("no-builder", "pack needs podman's socket, but DOCKER_HOST is not set", help))
}

/// railpack pipes its image to `docker load`, and may reach `BUILDKIT_HOST` with `docker exec`. podman has both.
fn path_with_podman_as_docker(temporary: &Path, job: &Job<'_>) -> Result<OsString, Error> {
    let directory = temporary.join("bin");
    let prepare = || {
        let podman = locate("podman", job.environment).ok_or(io::ErrorKind::NotFound)?;
        fs::create_dir(&directory)?;
        bocage_system::link_file(&std::path::absolute(podman)?, &directory.join("docker"))?;
        let others = std::env::split_paths(job.variable("PATH").unwrap_or_default());
        std::env::join_paths([directory.clone()].into_iter().chain(others)).map_err(io::Error::other)
    };
    prepare().map_err(Error::io(&directory))
}

fn write_files(files: &BTreeMap<String, String>, directory: &Path) -> Result<(), Error> {
    for (name, text) in files {
        let path = directory.join(name);
        // The copy may be a link to one of the user's own files.
        if path.symlink_metadata().is_ok() {
            fs::remove_file(&path).map_err(Error::io(&path))?;
        }
        fs::write(&path, text).map_err(Error::io(&path))?;
    }
    Ok(())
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
