//! Translates a compose file into one container app.
//!
//! Call [`load`], fill in each service's image from [`Project::images`], add a mount for each of [`Project::files`],
//! call [`Project::finish`], and then show [`Project::warnings`].

mod error;
mod text;
mod yaml;
mod node;
mod interpolate;
mod dotenv;
mod document;
mod merge;
mod translate;
mod keys;
mod service;
mod command;
mod image;
mod resources;
mod network;
mod mounts;
mod secrets;
mod ports;
mod ingress;
mod known;
mod extension;
mod finish;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use bocage_image::Source;
use bocage_workload::App;

pub use dotenv::parse_env;
pub use error::{Error, Location};

/// In order of preference.
const FILE_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

#[derive(Clone, Debug, Default)]
pub struct Project {
    /// A DNS label.
    pub name: String,
    /// Without images, and without mounts for `files`.
    pub app: App,
    /// By service. Several services may have equal sources.
    pub images: BTreeMap<String, Source>,
    /// From `platform`, as OCI spells it.
    pub architecture: Option<String>,
    pub files: Vec<Shipped>,
    /// The values of mounted secrets, from `file` or `environment`.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Mounted secrets that the tenant sets separately.
    pub external_secrets: Vec<String>,
    /// Named volumes in use, with `x-bocage.size` as typed.
    pub volumes: BTreeMap<String, Option<String>>,
    /// Manifest sections from `x-bocage`, unchecked and without `app`.
    pub settings: toml::Table,
    /// Complete after [`Project::finish`], which also warns of each image `VOLUME` without a mount.
    pub warnings: Vec<String>,
    declared_secrets: Vec<String>,
    setting_locations: BTreeMap<String, Location>,
    pending: finish::Pending,
}

/// A bind mount or config that travels with the release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shipped {
    pub service: String,
    pub target: String,
    pub read_only: bool,
    pub source: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A file or directory, for [`bocage_image::pack_files`].
    Path(PathBuf),
    /// For [`bocage_image::pack_bytes`].
    Bytes(Vec<u8>),
}

impl Project {
    /// Every secret that the file declares, even for services that are not deployed. None may become a variable.
    #[must_use]
    pub fn declared_secrets(&self) -> &[String] {
        &self.declared_secrets
    }

    /// Where a key of `settings`, such as `place.home`, or `volumes.NAME` was written, or else its nearest parent.
    #[must_use]
    pub fn locate(&self, key: &str) -> Option<&Location> {
        std::iter::successors(Some(key), |key| Some(key.rsplit_once('.')?.0))
            .find_map(|key| self.setting_locations.get(key))
    }
}

/// The directory's compose file.
#[must_use]
pub fn find(directory: &Path) -> Option<PathBuf> {
    FILE_NAMES.iter().map(|name| directory.join(name)).find(|path| path.is_file())
}

/// Reads a compose file with its `.env` and, if it has a standard name, its override file. Pulls and builds nothing.
pub fn load(path: &Path, environment: &BTreeMap<String, String>) -> Result<Project, Error> {
    parse(&text::read(path, &Location::start(path))?, path, environment)
}

/// As [`load`], given the content of `path`. Files that it refers to are still read.
pub fn parse(bytes: &[u8], path: &Path, environment: &BTreeMap<String, String>) -> Result<Project, Error> {
    translate::project(document::Document::read(bytes, path, environment)?)
}
