//! Translates a compose file into one container app.
//!
//! Call [`Input::load`], fill in each service's image from [`Project::images`], add a mount for each of
//! [`Project::files`], pack [`Project::seeds`], call [`Project::finish`], and then show [`Project::warnings`].
//! [`Project::layout`] divides an app whose services ask for replicas.

mod input;
mod error;
mod text;
mod yaml;
mod node;
mod interpolate;
mod dotenv;
mod document;
mod include;
mod merge;
mod translate;
mod keys;
mod service;
mod command;
mod image;
mod repository;
mod resources;
mod replicas;
mod memory;
mod kernel;
mod network;
mod storage;
mod secrets;
mod values;
mod ports;
mod ranking;
mod ingress;
mod known;
mod extension;
mod finish;
mod layout;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use bocage_image::Source;
use bocage_workload::{App, Options, ServiceOptions};

pub use dotenv::parse_env;
pub use error::{Error, Location};
pub use input::{Input, Previous};
pub use layout::{Layout, Obstacle, Part};
pub use ranking::Doubt;
pub use replicas::Replicas;
pub use values::Generator;

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::repository::Repository;
}

/// In order of preference.
const FILE_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

#[derive(Clone, Debug, Default)]
pub struct Project {
    /// A DNS label.
    pub name: String,
    /// Without images, and without mounts for `files`.
    pub app: App,
    /// By service. Several services may have equal sources. A build's context may be a Git URL.
    pub images: BTreeMap<String, Source>,
    /// From `platform`, as OCI spells it.
    pub architecture: Option<String>,
    pub files: Vec<Shipped>,
    /// The values of the secrets in use, from a file or a variable.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Mounted secrets that the tenant sets separately.
    pub external_secrets: Vec<String>,
    /// The volumes in use, with their sizes as typed. [`Project::finish`] adds those of the images.
    pub volumes: BTreeMap<String, Option<String>>,
    /// Manifest sections from `x-bocage`, unchecked and without `app`.
    pub settings: toml::Table,
    /// Complete after [`Project::finish`], which also warns of each image `VOLUME` without a mount.
    pub warnings: Vec<String>,
    /// Decisions to tell the user, which need no action.
    pub notes: Vec<String>,
    /// Without seeds.
    pub options: Options,
    /// By volume: the file or directory to fill it from, for [`bocage_image::pack_seed`].
    pub seeds: BTreeMap<String, PathBuf>,
    /// Paths whose contents must not ship with a directory above them, for [`bocage_image::pack_except`].
    pub withheld: Vec<PathBuf>,
    /// The secrets to generate unless the app has them. A value in `secrets` is only their first one.
    pub generated: BTreeMap<String, Generator>,
    previous: Previous,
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

    fn options_of(&mut self, service: &str) -> &mut ServiceOptions {
        self.options.services.entry(service.into()).or_default()
    }
}

/// The directory's compose file.
#[must_use]
pub fn find(directory: &Path) -> Option<PathBuf> {
    FILE_NAMES.iter().map(|name| directory.join(name)).find(|path| path.is_file())
}

/// Reads a compose file with its `.env` and, if it has a standard name, its override file. Pulls and builds nothing.
///
/// This keeps the defaults of 0.2.0, and rejects a file that needs [`Project::options`]. Prefer [`Input`].
pub fn load(path: &Path, environment: &BTreeMap<String, String>) -> Result<Project, Error> {
    parse(&text::read(path, &Location::start(path))?, path, environment)
}

/// As [`load`], given the content of `path`. Files that it refers to are still read.
pub fn parse(bytes: &[u8], path: &Path, environment: &BTreeMap<String, String>) -> Result<Project, Error> {
    let previous = Some(Previous { is_legacy: true, is_plain: true, ..Previous::default() });
    let mut project = Input { previous, ..Input::new(path, environment.clone()) }.parse(bytes)?;
    if project.options.are_required() || !project.seeds.is_empty() {
        let message = "this program cannot seed volumes or apply the file's other options";
        return Err(Location::start(path).error(message, "Use a named volume for data, or a newer program."));
    }
    project.warnings.extend(project.layout(None)?.warnings);
    Ok(project)
}
