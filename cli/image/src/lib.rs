//! Reads OCI images from registries, layouts, archives and Dockerfiles.
//!
//! [`resolve`] pins a [`Source`] to one platform and leaves each layer in a local file, verified and scanned. The scan
//! gives the user an early error. It is not the security boundary: a runner trusts no layer.

mod error;
mod reference;
mod manifest;
mod config;
mod registry;
mod credentials;
mod local;
mod archive;
mod tool;
mod source;
mod cache;
mod layer;
mod scan;
mod paths;
mod pack;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use bocage_task::blocking;
use bocage_workload::{Digest, Image};

use crate::{cache::Cache, local::Local, manifest::Store, registry::Registry, tool::Tool};

pub use config::parse_config;
pub use error::Error;
pub use pack::{SEED_FILE, pack_bytes, pack_except, pack_files, pack_seed};
pub use reference::{Reference, Selector, architecture};
pub use scan::scan_layer;
pub use source::source_builder;

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    use super::{BTreeMap, Build, Error, Options, Resolved, Source};

    /// As [`super::resolve`]. A [source builder](super::source_builder) also finds these files, by name, at the top of
    /// its copy of the directory.
    pub async fn build_with_files(
        build: Build,
        files: &BTreeMap<String, String>,
        options: &Options,
    ) -> Result<Resolved, Error> {
        super::resolve_with(&Source::Build(build), files, options, &super::process_environment()).await
    }
}

/// Where an image comes from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// Any form of [`Reference`]. A path in `text` is relative to the directory `base`.
    Reference {
        text: String,
        base: PathBuf,
    },
    Build(Build),
}

/// A Dockerfile build.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Build {
    pub context: PathBuf,
    /// Absolute, or relative to `context`. `None`: `Dockerfile`, `Containerfile`, or else [`source_builder`].
    pub dockerfile: Option<PathBuf>,
    /// The stage to build. `None`: the last.
    pub target: Option<String>,
    pub args: Vec<(String, String)>,
}

#[derive(Clone)]
pub struct Options {
    /// Created if missing. Processes may share it.
    pub cache: PathBuf,
    /// Such as `amd64`, `aarch64` or `linux/arm64`.
    pub architecture: String,
    pub progress: Arc<dyn Fn(Event) + Send + Sync>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A builder is about to write to standard error.
    Building { tool: String },
    /// Several layers download at once. A resumed download starts above zero.
    Downloading { digest: Digest, done_bytes: u64, total_bytes: u64 },
    /// This many of the image's layers are local and verified.
    Verified { done: usize, total: usize },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    pub image: Image,
    /// One per layer, in the cache or in the user's layout. Cached files stay for at least six hours.
    pub files: Vec<PathBuf>,
}

/// Pulls, reads or builds an image.
pub async fn resolve(source: &Source, options: &Options) -> Result<Resolved, Error> {
    resolve_in(source, options, &process_environment()).await
}

fn process_environment() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// As [`resolve`], with these variables in place of the process's for settings, credential files and builders.
pub async fn resolve_in(
    source: &Source,
    options: &Options,
    environment: &BTreeMap<String, String>,
) -> Result<Resolved, Error> {
    resolve_with(source, &BTreeMap::new(), options, environment).await
}

async fn resolve_with(
    source: &Source,
    files: &BTreeMap<String, String>,
    options: &Options,
    environment: &BTreeMap<String, String>,
) -> Result<Resolved, Error> {
    let architecture = architecture(&options.architecture).ok_or_else(|| {
        let message = format!("unsupported platform {:?}", options.architecture);
        Error::new("image-architecture", message, "Set `platform` to a Linux platform, such as linux/amd64.")
    })?;
    let job = Job { options, architecture, environment, cache: Cache::open(&options.cache)? };
    let (name, store) = match source {
        Source::Reference { text, base } => (text.trim().to_owned(), Box::pin(job.open(text, base)).await),
        Source::Build(build) => {
            let context = std::fs::canonicalize(&build.context).unwrap_or_else(|_| build.context.clone());
            let name = format!("build:{}", context.file_name().unwrap_or_default().display());
            (name, Box::pin(tool::build(build, files, &job)).await.map(Store::Local))
        }
    };
    let resolved = Box::pin(async { store?.resolve(&name, &job).await }).await;
    job.cache.trim(cache::CACHE_BYTES_MAX);
    resolved.map_err(|error| error.within(format!("image {name}")))
}

/// What every step of one resolution needs.
struct Job<'a> {
    options: &'a Options,
    architecture: &'static str,
    environment: &'a BTreeMap<String, String>,
    cache: Cache,
}

impl Job<'_> {
    async fn open(&self, text: &str, base: &std::path::Path) -> Result<Store, Error> {
        let local = match text.parse()? {
            Reference::Registry(name) => return Registry::connect(name, self).await.map(Store::Registry),
            Reference::Local { path, selector } => {
                let path = match (path.strip_prefix("~"), self.variable("HOME")) {
                    (Ok(rest), Some(home)) => PathBuf::from(home).join(rest),
                    _ => base.join(path),
                };
                Local::open(path, selector, &self.cache).await
            }
            Reference::Docker(name) => Tool::find(&["docker"], self).await?.export(&name).await,
            Reference::Storage(name) => Tool::find(&["podman", "buildah"], self).await?.export(&name).await,
        };
        local.map(Store::Local)
    }

    fn variable(&self, name: &str) -> Option<&str> {
        self.environment.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }
}
