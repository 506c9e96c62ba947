//! Building and exporting images with the user's docker, podman or buildah.
//!
//! All three export a Docker archive. Unlike OCI's format it keeps `HEALTHCHECK`, and it reproduces cached layers byte
//! for byte.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use tokio::process::Command;

use crate::{Build, Error, Event, Job, Selector, local::Local, source};

/// A client can wait for an unreachable engine indefinitely.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Tool<'a> {
    program: &'a str,
    job: &'a Job<'a>,
}

/// `files` are for a source builder.
pub(crate) async fn build(build: &Build, files: &BTreeMap<String, String>, job: &Job<'_>) -> Result<Local, Error> {
    let context = build.context.canonicalize().map_err(Error::io(&build.context))?;
    // One tag per build keeps its cache from being pruned, and tags from piling up.
    let tag = |recipe: &Path| {
        let identity = format!("{:?}", (&context, recipe, &build.target, &build.args, job.architecture));
        format!("localhost/bocage-build:{}", &blake3::hash(identity.as_bytes()).to_hex()[..16])
    };
    let dockerfile = dockerfile(&context, build.dockerfile.as_deref());
    if dockerfile.is_err()
        && build.dockerfile.is_none()
        && build.target.is_none()
        && let Some(program) = source::source_builder(job.environment)
    {
        return source::build(program, build, files, &tag(program.as_ref()), job).await;
    }
    let dockerfile = dockerfile?;
    let programs = job.variable("BOCAGE_BUILDER").map_or_else(|| vec!["docker", "podman", "buildah"], |it| vec![it]);
    let tool = Tool::find(&programs, job).await?;
    let tag = tag(&dockerfile);

    let mut command = tool.command(&["build", "--tag", &tag, "--platform", &format!("linux/{}", job.architecture)]);
    // Variables instead of flags also reach a podman that is installed as `docker`.
    command.env("BUILDAH_FORMAT", "docker").env("BUILDAH_LAYERS", "true");
    if tool.is("docker")
        && job.variable("DOCKER_BUILDKIT") != Some("0")
        && tool.probe(&["buildx", "version"]).await.is_ok()
    {
        command.arg("--load");
    }
    command.args(build.target.iter().map(|target| format!("--target={target}")));
    command.args(build.args.iter().map(|(name, value)| format!("--build-arg={name}={value}")));
    command.arg("--file").arg(&dockerfile).arg(&context).stdout(io::stderr());
    (job.options.progress)(Event::Building { tool: tool.program.into() });
    let status = command.status().await.map_err(Error::io(tool.program.as_ref()))?;
    if !status.success() {
        let message = format!("{} could not build {} ({status})", tool.program, dockerfile.display());
        return Err(Error::new("build-failed", message, "Fix the error in the builder's output above."));
    }
    tool.export(&tag).await
}

fn dockerfile(context: &Path, named: Option<&Path>) -> Result<PathBuf, Error> {
    let names =
        named.map_or_else(|| ["Dockerfile", "Containerfile", "dockerfile"].map(Path::new).to_vec(), |it| vec![it]);
    names.iter().map(|name| context.join(name)).find(|path| path.is_file()).ok_or_else(|| {
        let message = format!("{} does not exist", context.join(names[0]).display());
        let help = "Correct the build directory, set `dockerfile` relative to it, or write one with `bocage init`.";
        Error::new("build-failed", message, help)
    })
}

impl<'a> Tool<'a> {
    /// The first program that can reach its engine or storage.
    pub(crate) async fn find(programs: &[&'a str], job: &'a Job<'a>) -> Result<Self, Error> {
        let mut reasons = Vec::new();
        for program in programs {
            let tool = Self { program, job };
            match tool.probe(&[if tool.is("docker") { "version" } else { "info" }]).await {
                Ok(()) => return Ok(tool),
                Err(reason) => reasons.push(format!("{program}: {reason}")),
            }
        }
        let help =
            format!("Install or start {}, or deploy an image from a registry or archive.", programs.join(" or "));
        Err(Error::new("no-builder", format!("no container tool works ({})", reasons.join("; ")), help))
    }

    pub(crate) async fn export(&self, name: &str) -> Result<Local, Error> {
        let file = self.job.cache.temporary()?;
        let mut command = if self.is("buildah") {
            self.command(&["push", "--quiet", name, "docker-archive:/dev/stdout"])
        } else {
            self.command(&["save", name])
        };
        // Standard output also works for a confined or remote tool that cannot see the cache.
        command.stdout(file.reopen().map_err(Error::io(file.path()))?);
        run(command).await.map_err(|reason| {
            let help = format!("Check the name with `{} images`, and the free disk space.", self.program);
            Error::new("image-not-found", format!("{} could not export it: {reason}", self.program), help)
        })?;
        Local::open(file.path().into(), Selector::default(), &self.job.cache).await
    }

    async fn probe(&self, arguments: &[&str]) -> Result<(), String> {
        tokio::time::timeout(PROBE_TIMEOUT, run(self.command(arguments))).await.map_err(|_| "timed out")?
    }

    pub(crate) fn is(&self, name: &str) -> bool {
        self.program.rsplit('/').next().is_some_and(|file| file.contains(name))
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.program);
        command.args(arguments).env_clear().envs(self.job.environment);
        command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
        command
    }
}

/// The error is the last line of standard error.
async fn run(mut command: Command) -> Result<(), String> {
    let child = command.stderr(Stdio::piped()).spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => "not installed".into(),
        _ => error.to_string(),
    })?;
    let output = child.wait_with_output().await.map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr)
        .trim()
        .lines()
        .last()
        .map_or_else(|| output.status.to_string(), Into::into))
}
