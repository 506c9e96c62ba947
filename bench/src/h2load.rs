//! Generates load with nghttp2's `h2load`.
use std::{fs, process::Command};

use anyhow::{Context as _, bail, ensure};

/// For a fixed number of requests.
const SEND_SECONDS_MAX: u32 = 120;

#[derive(Clone)]
pub(crate) struct H2load(Vec<String>);

#[derive(Default)]
pub(crate) struct Responses {
    /// Each status, which is negative for a failed stream, with its latency in microseconds.
    pub(crate) all: Vec<(i16, u32)>,
    pub(crate) body_bytes: usize,
    /// Requests that ended without a response.
    pub(crate) errors: usize,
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
        // A client that connects after the duration has ended never stops.
        self.until(clients, &format!("--duration={seconds}"), seconds + 30)
    }

    pub(crate) fn send(&self, clients: usize, requests: usize) -> anyhow::Result<Responses> {
        self.until(clients, &format!("--requests={requests}"), SEND_SECONDS_MAX)
    }

    fn until(&self, clients: usize, end: &str, seconds_max: u32) -> anyhow::Result<Responses> {
        let log = tempfile::NamedTempFile::new()?;
        let output = Command::new("timeout")
            .args([&seconds_max.to_string(), "h2load", &format!("--clients={clients}"), end])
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
        let errors = summary.split_once(" errored")?.0.rsplit_once(' ')?.1.parse().ok()?;
        Some(Self { all: log.lines().map(response).collect::<Option<_>>()?, body_bytes, errors })
    }

    /// The number of requests. Fails unless all got status 200, and bodies of at least `body_bytes` on average.
    pub(crate) fn successes(&self, body_bytes: usize) -> anyhow::Result<usize> {
        let (served, errors) = (self.count(200), self.errors);
        if let Some((status, _)) = self.all.iter().find(|(status, _)| *status != 200) {
            bail!("{served} of {} requests succeeded, and one got status {status}", self.all.len());
        }
        ensure!(served > 0 && errors == 0, "{served} requests succeeded, and {errors} got no response");
        ensure!(self.body_bytes >= served * body_bytes, "responses lack their bodies");
        Ok(served)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_bad_status_lost_response_or_short_body_fails_a_run() {
        let successes = |status, errors, bytes| {
            let summary = format!("0 failed, {errors} errored, 0 timeout\n1KB (900) total, 1KB ({bytes}) data");
            Responses::read(&summary, &format!("1\t200\t5\n2\t{status}\t5\n")).unwrap().successes(6).ok()
        };
        assert_eq!(successes(200, 0, 12), Some(2));
        assert_eq!([successes(503, 0, 12), successes(200, 1, 12), successes(200, 0, 11)], [None; 3]);
    }
}
