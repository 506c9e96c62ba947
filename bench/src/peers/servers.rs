//! Runs peers on loopback, in a temporary directory, until dropped.
use std::{
    env, fs,
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::Context as _;

use crate::process::output;

const START_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Servers {
    directory: tempfile::TempDir,
    running: Vec<Child>,
    /// How many of the first are left out of `pids`.
    excluded: usize,
}

impl Servers {
    pub(crate) fn new() -> anyhow::Result<Self> {
        Ok(Self { directory: tempfile::tempdir()?, running: Vec::new(), excluded: 0 })
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> anyhow::Result<PathBuf> {
        let path = self.directory.path().join(name);
        fs::write(&path, content)?;
        Ok(path)
    }

    /// Starts a server, and waits until it listens.
    pub(super) async fn start(&mut self, line: &str, address: &str) -> anyhow::Result<()> {
        let log = self.directory.path().join(format!("{}.log", self.running.len()));
        self.running.push(self.command(line)?.stdout(Stdio::null()).stderr(fs::File::create(&log)?).spawn()?);
        let listening = retry(async || Ok(TcpStream::connect(address).map(drop)?)).await;
        listening.with_context(|| format!("{line}\n{}", fs::read_to_string(&log).unwrap_or_default()))
    }

    pub(super) fn run(&self, line: &str) -> anyhow::Result<String> {
        output(&mut self.command(line)?)
    }

    pub(super) fn run_with(&self, line: &str, input: &str) -> anyhow::Result<String> {
        output(self.command(line)?.stdin(fs::File::open(self.write("input", input)?)?))
    }

    pub(super) fn exclude_running(&mut self) {
        self.excluded = self.running.len();
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.running[self.excluded..].iter().map(Child::id).collect()
    }

    /// The line is split at spaces, so its paths must be relative.
    fn command(&self, line: &str) -> anyhow::Result<Command> {
        let (mut words, home) = (line.split_whitespace(), self.directory.path());
        let mut command = Command::new(words.next().and_then(find).with_context(|| format!("cannot run {line}"))?);
        command
            .args(words)
            .current_dir(home)
            .stdin(Stdio::null())
            .env_clear()
            .env("HOME", home)
            .env("RUST_LOG", "warn");
        Ok(command)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.running {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

pub(super) fn find(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    // Debian puts nginx where only root's PATH looks.
    env::split_paths(&path).chain([Path::new("/usr/sbin").into()]).map(|it| it.join(program)).find(|it| it.is_file())
}

pub(super) fn free_address() -> anyhow::Result<String> {
    Ok(format!("127.0.0.1:{}", bocage_node::ports::claim()?))
}

pub(super) async fn retry<T>(attempt: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < START_MAX => tokio::time::sleep(Duration::from_millis(100)).await,
            result => return result,
        }
    }
}
