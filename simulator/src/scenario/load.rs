//! `[app.load]`: requests that arrive at a given rate, whether or not earlier ones were answered.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::{Scenario, ScenarioError, load_trace, source::Places};

/// A trace, after decompression.
const TRACE_BYTES_MAX: u64 = 256 << 20;
/// Requests per second to one app. Each is simulated.
const RATE_MAX: f64 = 100_000.0;

/// Poisson arrivals at random edges, until `duration_s`.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Load {
    /// Pairs of a time in seconds and the requests per second from then on.
    pub rates: Vec<[f64; 2]>,
    /// A CSV file, plain or gzipped, to read `rates` from.
    #[schemars(with = "Option<String>")]
    pub trace: Option<Spanned<String>>,
    /// Uses only the functions of an Azure trace whose id starts with this.
    pub function: Option<String>,
    /// Multiplies all rates.
    pub times: f64,
    /// Divides all times.
    pub faster: f64,
    /// The time that an instance needs for one request.
    pub service_ms: u64,
    /// Requests that an instance serves at once. Further ones queue.
    pub workers: u32,
    /// Stored data and the writes to it. With it, requests are optional.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<super::Volume>,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            rates: Vec::new(),
            trace: None,
            function: None,
            times: 1.0,
            faster: 1.0,
            service_ms: 100,
            workers: 100,
            volume: None,
        }
    }
}

impl Load {
    /// The key that is wrong, and why.
    fn problem(&self) -> Option<(&'static str, String)> {
        let is_valid = |[time, rate]: &[f64; 2]| *time >= 0.0 && (0.0..=RATE_MAX).contains(&(rate * self.times));
        let checks = [
            ("times", (1e-6..=1e6).contains(&self.times), "must be 0.000001 to 1000000"),
            ("faster", (1e-6..=1e6).contains(&self.faster), "must be 0.000001 to 1000000"),
            ("service_ms", (1..=600_000).contains(&self.service_ms), "must be 1 to 600000"),
            ("workers", self.workers > 0, "must be at least 1"),
            ("function", self.function.is_none(), "needs trace"),
            ("rates", !self.rates.is_empty() || self.volume.is_some(), "or trace is required"),
            ("rates", self.rates.iter().all(is_valid), &format!("must be 0 to {RATE_MAX} a second, from time 0 on")),
            ("rates", self.rates.is_sorted_by(|a, b| a[0] < b[0]), "must have rising times"),
        ];
        checks.into_iter().find(|(_, holds, _)| !holds).map(|(key, _, what)| (key, format!("{key} {what}")))
    }
}

impl Scenario {
    /// Replaces each trace by its rates, so that the scenario is complete in itself. Returns their paths and hashes.
    pub(super) fn read_loads(&mut self, places: &Places<'_>) -> Result<Vec<(String, String)>, ScenarioError> {
        let (mut hashes, is_reduced) = (Vec::new(), self.is_a_crowd());
        for (number, app) in self.app.iter_mut().enumerate() {
            let wrong = |key: &str, what: String| places.wrong(&format!("app.{number}.{key}"), what, None);
            if app.cooldown_s.is_some_and(|it| !(1..=86_400).contains(&it)) {
                return Err(wrong("cooldown_s", "cooldown_s must be 1 to 86400".into()));
            }
            let Some(load) = &mut app.load else { continue };
            if is_reduced {
                return Err(wrong("load", "a reduced model runs no instances to put load on".into()));
            }
            if let Some(trace) = load.trace.take() {
                if !load.rates.is_empty() {
                    return Err(wrong("load.rates", "set rates or trace, not both".into()));
                }
                let path = places.source.beside(&trace)?;
                let invalid = |what: String| wrong("load.trace", format!("cannot use {}: {what}", path.display()));
                let bytes = read(&path).map_err(|error| invalid(error.to_string()))?;
                load.rates = load_trace::parse(&bytes, load.function.take().as_deref()).map_err(invalid)?;
                hashes.push((path.display().to_string(), blake3::hash(&bytes).to_hex().to_string()));
            }
            if let Some((key, what)) = load.problem() {
                return Err(wrong(&format!("load.{key}"), what));
            }
        }
        Ok(hashes)
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    let is_gzip = path.extension().is_some_and(|it| it.eq_ignore_ascii_case("gz"));
    let source: Box<dyn io::Read> =
        if is_gzip { Box::new(flate2::read::MultiGzDecoder::new(file)) } else { Box::new(file) };
    if source.take(TRACE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > TRACE_BYTES_MAX {
        return Err(io::Error::other(format!("it exceeds {} MiB", TRACE_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}
