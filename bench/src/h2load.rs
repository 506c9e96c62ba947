//! Generates load with nghttp2's `h2load`.
use std::{fs, process::Command};

use anyhow::{Context as _, ensure};

#[derive(Clone)]
pub(crate) struct H2load(Vec<String>);

pub(crate) struct Responses {
    /// Each status, which is negative for a failed stream, with its latency in microseconds.
    pub(crate) all: Vec<(i16, u32)>,
    pub(crate) body_bytes: usize,
}

impl H2load {
    /// Requests `url` from `address` over HTTP/2, without resolving its hostname.
    pub(crate) fn new(address: &str, url: &str) -> Self {
        Self(vec![format!("--connect-to={address}"), url.into()])
    }

    pub(crate) fn with(mut self, arguments: &[&str]) -> Self {
        self.0.extend(arguments.iter().map(|&argument| argument.into()));
        self
    }

    pub(crate) fn run(&self, clients: usize, seconds: u32) -> anyhow::Result<Responses> {
        let log = tempfile::NamedTempFile::new()?;
        // A client that connects after the duration has ended never stops.
        let output = Command::new("timeout")
            .args([&(seconds + 30).to_string(), "h2load"])
            .args([format!("--clients={clients}"), format!("--duration={seconds}")])
            .arg("--log-file")
            .arg(log.path())
            .args(&self.0)
            .output()?;
        let (status, said) = (output.status, String::from_utf8_lossy(&output.stderr));
        ensure!(status.code() != Some(127), "h2load is not on the PATH\nOn Debian: apt-get install nghttp2-client");
        ensure!(status.success(), "h2load failed or did not stop ({status}): {said}");
        Responses::read(&String::from_utf8_lossy(&output.stdout), &fs::read_to_string(log.path())?)
            .context("cannot read h2load's output")
    }
}

impl Responses {
    fn read(summary: &str, log: &str) -> Option<Self> {
        let response = |line: &str| {
            let mut fields = line.split('\t').skip(1);
            Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
        };
        let body_bytes = summary.split_once(") data")?.0.rsplit_once('(')?.1.parse().ok()?;
        Some(Self { all: log.lines().map(response).collect::<Option<_>>()?, body_bytes })
    }

    pub(crate) fn count(&self, status: i16) -> usize {
        self.all.iter().filter(|(it, _)| *it == status).count()
    }

    /// 0 if no response has this status.
    pub(crate) fn p99_ms(&self, status: i16) -> f64 {
        let mut micros: Vec<_> = self.all.iter().filter(|(it, _)| *it == status).map(|(_, micros)| *micros).collect();
        micros.sort_unstable();
        micros.get(micros.len() * 99 / 100).map_or(0.0, |micros| f64::from(*micros) / 1e3)
    }
}
