//! The optional sections of `bocage.toml` that say how the node serves apps.
use std::path::{Path, PathBuf};

use bocage_edge::TrustedProxy;
use serde::Deserialize;

use super::{Document, SettingsError};

/// Separate from [`super::Settings`], which programs build field by field and which therefore cannot grow.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Hosting {
    pub edge: EdgeSettings,
    pub wasm: WasmSettings,
    pub runner: Option<RunnerSettings>,
}

/// `[runner]`. The section's presence opts in to containers and volumes.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RunnerSettings {
    /// Absolute, or relative to the node's directory.
    pub socket: PathBuf,
}

impl Default for RunnerSettings {
    fn default() -> Self {
        Self { socket: crate::hosting::runner::SOCKET.into() }
    }
}

/// `[edge]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct EdgeSettings {
    /// Reverse proxies that may report the client's address and scheme.
    pub trusted_proxies: Vec<TrustedProxy>,
}

/// `[wasm]`
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct WasmSettings {
    /// Run WASI 0.3 components. Wasmtime's support for them is experimental.
    pub wasi_0_3: bool,
}

impl Hosting {
    /// Reads the settings file in a node's directory.
    pub fn read(path: &Path) -> Result<Self, SettingsError> {
        Document::read(path).map(|Document { edge, wasm, runner, .. }| Self { edge, wasm, runner })
    }
}
