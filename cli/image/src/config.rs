//! An image's configuration. Go tools write `null`, `""` and `0` for unset fields, so all of these mean "unset".

use std::collections::BTreeSet;

use bocage_workload::{Digest, Healthcheck, ImageConfig, Probe};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::{
    Error,
    manifest::{Platform, json},
};

/// The defaults in an image's JSON configuration.
pub fn parse_config(bytes: &[u8]) -> Result<ImageConfig, Error> {
    Ok(json::<ConfigFile>(bytes, "configuration")?.defaults())
}

#[derive(Deserialize)]
pub(crate) struct ConfigFile {
    #[serde(flatten)]
    pub(crate) platform: Platform,
    config: Option<Config>,
    rootfs: Option<Rootfs>,
}

#[derive(Deserialize)]
struct Rootfs {
    diff_ids: Option<Vec<Digest>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    user: Option<String>,
    working_dir: Option<String>,
    stop_signal: Option<String>,
    shell: Option<Vec<String>>,
    healthcheck: Option<Health>,
    exposed_ports: Option<Map<String, Value>>,
    volumes: Option<Map<String, Value>>,
}

/// Durations are in nanoseconds.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Health {
    test: Option<Vec<String>>,
    interval: Option<u64>,
    timeout: Option<u64>,
    start_period: Option<u64>,
    retries: Option<u32>,
}

impl ConfigFile {
    /// The digests of the uncompressed layers.
    pub(crate) fn diff_ids(&self) -> &[Digest] {
        self.rootfs.as_ref().and_then(|rootfs| rootfs.diff_ids.as_deref()).unwrap_or_default()
    }

    pub(crate) fn defaults(&self) -> ImageConfig {
        let Some(config) = &self.config else { return ImageConfig::default() };
        let text = |value: &Option<String>| value.clone().filter(|value| !value.is_empty());
        let variables = config.env.iter().flatten().filter_map(|pair| pair.split_once('='));
        let ports = config.exposed_ports.iter().flat_map(Map::keys);
        let ports: BTreeSet<u16> =
            ports.filter_map(|port| port.to_lowercase().trim_end_matches("/tcp").parse().ok()).collect();
        ImageConfig {
            entrypoint: config.entrypoint.clone().filter(|words| *words != [""]).unwrap_or_default(),
            command: config.cmd.clone().unwrap_or_default(),
            env: variables.map(|(name, value)| (name.into(), value.into())).collect(),
            user: text(&config.user),
            working_dir: text(&config.working_dir),
            stop_signal: text(&config.stop_signal),
            healthcheck: config.healthcheck(),
            exposed_ports: ports.into_iter().filter(|port| *port != 0).collect(),
            volumes: config.volumes.iter().flat_map(Map::keys).cloned().collect(),
        }
    }
}

impl Config {
    fn healthcheck(&self) -> Option<Healthcheck> {
        let health = self.healthcheck.as_ref()?;
        let (kind, words) = health.test.as_ref()?.split_first().filter(|(_, words)| !words.is_empty())?;
        let mut command = match kind.as_str() {
            "CMD" => Vec::new(),
            "CMD-SHELL" => {
                self.shell.clone().filter(|it| !it.is_empty()).unwrap_or_else(|| vec!["/bin/sh".into(), "-c".into()])
            }
            _ => return None,
        };
        command.extend_from_slice(words);
        let default = Healthcheck::default();
        let millis =
            |nanos: Option<u64>, default| nanos.filter(|it| *it > 0).map_or(default, |it| it.div_ceil(1_000_000));
        Some(Healthcheck {
            probe: Probe::Command(command),
            interval_ms: millis(health.interval, default.interval_ms),
            timeout_ms: millis(health.timeout, default.timeout_ms),
            start_period_ms: millis(health.start_period, default.start_period_ms),
            retries: health.retries.filter(|it| *it > 0).unwrap_or(default.retries),
        })
    }
}
