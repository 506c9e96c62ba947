//! The walk from an index to one platform's manifest, configuration and layers.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use bocage_workload::{Digest, Image, LAYERS_MAX};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, de::DeserializeOwned};
use sha2::{Digest as _, Sha256};

use crate::{
    Error, Event, Job, Resolved, config::ConfigFile, layer::Checked, local::Local, registry::Registry,
    scan::LAYER_BYTES_MAX,
};

/// An index, manifest or configuration.
pub(crate) const JSON_BYTES_MAX: u64 = 8 << 20;
/// Indexes and manifests read in search of a platform.
const MANIFESTS_MAX: usize = 64;
/// Layers fetched at once, as in Docker.
const TRANSFERS_MAX: usize = 3;
/// All layers of an image, unpacked.
pub(crate) const IMAGE_BYTES_MAX: u64 = 128 << 30;

/// A manifest or an index, in OCI's format or Docker's.
#[derive(Deserialize)]
pub(crate) struct Manifest {
    pub(crate) manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

#[derive(Clone, Deserialize)]
pub(crate) struct Descriptor {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    platform: Option<Platform>,
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Platform {
    os: String,
    architecture: String,
    variant: Option<String>,
}

impl Platform {
    fn linux(&self) -> Option<&'static str> {
        crate::architecture(&self.architecture).filter(|_| matches!(&*self.os, "linux" | ""))
    }

    /// Variants such as amd64/v3 do not run on every node.
    fn is_baseline(&self) -> bool {
        matches!(self.variant.as_deref(), None | Some("" | "v1" | "v7" | "v8"))
    }
}

/// Where a search for the image starts or continues.
pub(crate) enum Candidate {
    Descriptor(Descriptor),
    Manifest(Vec<u8>),
    /// An entry of a Docker archive's `manifest.json`, which names files instead of digests.
    Saved {
        config: Vec<u8>,
        layers: Vec<String>,
    },
}

pub(crate) enum Blob {
    Descriptor(Descriptor),
    File(String),
}

pub(crate) enum Store {
    Registry(Registry),
    Local(Local),
}

impl Store {
    pub(crate) async fn resolve(&self, name: &str, job: &Job<'_>) -> Result<Resolved, Error> {
        let (digest, file, blobs) = self.select(job).await?;
        let (total, diff_ids) = (blobs.len(), file.diff_ids());
        if total > LAYERS_MAX {
            let message = format!("it has {total} layers, and the limit is {LAYERS_MAX}");
            return Err(Error::new("image-too-large", message, "Combine steps of the Dockerfile."));
        }
        if diff_ids.len() != total {
            return Err(Error::invalid(format!(
                "it has {total} layers, but its configuration lists {}",
                diff_ids.len()
            )));
        }
        let fetches: Vec<_> = blobs.into_iter().zip(diff_ids).map(|(blob, id)| self.layer(blob, id, job)).collect();
        let mut fetches = stream::iter(fetches).buffered(TRANSFERS_MAX);
        let (mut layers, mut files) = (Vec::new(), Vec::new());
        while let Some((checked, path)) =
            fetches.try_next().await.map_err(|error| error.within(format!("layer {} of {total}", files.len() + 1)))?
        {
            layers.push(checked.layer);
            files.push(path);
            if layers.iter().map(|layer| layer.unpacked_bytes).sum::<u64>() > IMAGE_BYTES_MAX {
                return Err(Error::too_large(format!("it unpacks to over {} GiB", IMAGE_BYTES_MAX >> 30)));
            }
            (job.options.progress)(Event::Verified { done: files.len(), total });
        }
        let (reference, architecture) = (name.into(), job.architecture.into());
        let image = Image { reference, digest: digest.to_string(), architecture, layers, config: file.defaults() };
        Ok(Resolved { image, files })
    }

    /// An index need not state platforms, and can be wrong, so the configuration has the last word.
    async fn select(&self, job: &Job<'_>) -> Result<(Digest, ConfigFile, Vec<Blob>), Error> {
        let mut pending = match self {
            Self::Registry(registry) => vec![Candidate::Manifest(registry.manifest(None).await?)],
            Self::Local(local) => local.roots()?,
        };
        let (mut available, mut reads) = (Vec::new(), 0);
        while let Some(candidate) = pending.pop() {
            let (digest, config, blobs) = match candidate {
                Candidate::Descriptor(Descriptor { platform: Some(other), .. })
                    if other.linux() != Some(job.architecture) =>
                {
                    available.push(other);
                    continue;
                }
                Candidate::Descriptor(descriptor) => {
                    reads += 1;
                    if reads > MANIFESTS_MAX {
                        return Err(Error::invalid(format!("its index leads to over {MANIFESTS_MAX} manifests")));
                    }
                    pending.push(Candidate::Manifest(self.manifest(&descriptor).await?));
                    continue;
                }
                Candidate::Manifest(bytes) => match json(&bytes, "manifest")? {
                    Manifest { manifests: Some(entries), .. } => {
                        pending.extend(self.preferred_last(entries));
                        continue;
                    }
                    Manifest { config: Some(config), layers, .. } => {
                        let blobs = layers.into_iter().flatten().map(Blob::Descriptor).collect();
                        (sha256(&bytes), self.config(&config).await?, blobs)
                    }
                    _ => return Err(Error::invalid("its manifest has no configuration (schema 1 is not supported)")),
                },
                Candidate::Saved { config, layers } => {
                    (sha256(&config), config, layers.into_iter().map(Blob::File).collect())
                }
            };
            let file: ConfigFile = json(&config, "configuration")?;
            if file.platform.linux() == Some(job.architecture) {
                return Ok((digest, file, blobs));
            }
            available.push(file.platform);
        }
        Err(wrong_architecture(job.architecture, &available))
    }

    fn preferred_last(&self, mut entries: Vec<Descriptor>) -> Vec<Candidate> {
        // `docker save` keeps the whole index, but only the platforms that were pulled.
        if let Self::Local(local) = self {
            entries.retain(|entry| local.has(&entry.digest));
        }
        entries.sort_by_key(|entry| !entry.platform.as_ref().is_some_and(Platform::is_baseline));
        entries.into_iter().rev().map(Candidate::Descriptor).collect()
    }

    async fn manifest(&self, descriptor: &Descriptor) -> Result<Vec<u8>, Error> {
        match self {
            Self::Registry(registry) => registry.manifest(Some(&descriptor.digest)).await,
            Self::Local(local) => local.document(&descriptor.digest),
        }
    }

    async fn config(&self, descriptor: &Descriptor) -> Result<Vec<u8>, Error> {
        match self {
            Self::Registry(registry) => registry.config(&descriptor.digest).await,
            Self::Local(local) => local.document(&descriptor.digest),
        }
    }

    async fn layer(&self, blob: Blob, diff_id: &Digest, job: &Job<'_>) -> Result<(Checked, PathBuf), Error> {
        let (checked, path) = match (self, blob) {
            (_, Blob::Descriptor(Descriptor { size, .. })) if size > LAYER_BYTES_MAX => {
                return Err(Error::too_large(format!(
                    "it declares {size} bytes, over the limit of {} GiB",
                    LAYER_BYTES_MAX >> 30
                )));
            }
            (Self::Registry(registry), Blob::Descriptor(descriptor)) => registry.layer(&descriptor, job).await?,
            (Self::Registry(_), Blob::File(_)) => unreachable!("only archives name files"),
            (Self::Local(local), blob) => local.layer(blob, &job.cache).await?,
        };
        if checked.diff_id != *diff_id {
            return Err(Error::digest(diff_id, checked.diff_id));
        }
        Ok((checked, path))
    }
}

fn wrong_architecture(wanted: &str, available: &[Platform]) -> Error {
    // Attestations have the platform unknown/unknown.
    let real = available.iter().filter(|it| !matches!(&*it.architecture, "" | "unknown"));
    let names: BTreeSet<_> = real.map(|it| format!("{}/{}", it.os, it.architecture)).collect();
    if names.is_empty() {
        return Error::invalid("it holds no container image");
    }
    let linux: BTreeSet<_> = available.iter().filter_map(Platform::linux).collect();
    let message = format!("wrong architecture: it is for {}, not linux/{wanted}", Vec::from_iter(names).join(", "));
    let other = linux.first().map(|it| format!(", or set `platform` to \"linux/{it}\" to use such nodes"));
    let help = format!("Rebuild it with `--platform linux/{wanted}`{}.", other.unwrap_or_default());
    Error {
        architectures: linux.into_iter().map(Into::into).collect(),
        ..Error::new("image-architecture", message, help)
    }
}

pub(crate) fn json<T: DeserializeOwned>(bytes: &[u8], what: &str) -> Result<T, Error> {
    check_json_size(bytes.len() as u64, what)?;
    serde_json::from_slice(bytes).map_err(|error| Error::invalid(format!("invalid {what}: {error}")))
}

pub(crate) fn check_json_size(bytes: u64, what: &str) -> Result<(), Error> {
    if bytes > JSON_BYTES_MAX {
        return Err(Error::too_large(format!("its {what} exceeds {} MiB", JSON_BYTES_MAX >> 20)));
    }
    Ok(())
}

pub(crate) fn sha256(bytes: &[u8]) -> Digest {
    Digest::from(Sha256::digest(bytes).0)
}

pub(crate) fn verified(bytes: Vec<u8>, expected: &Digest) -> Result<Vec<u8>, Error> {
    let actual = sha256(&bytes);
    if actual == *expected { Ok(bytes) } else { Err(Error::digest(expected, actual)) }
}
