//! Images in files: OCI layouts and the output of `docker save`, as directories or archives.

use std::{
    collections::BTreeMap,
    io::Read,
    path::{Path, PathBuf},
};

use bocage_workload::Digest;
use serde::Deserialize;

use crate::{
    Error, Selector, archive, blocking,
    cache::Cache,
    layer::{Checked, Region},
    manifest::{Blob, Candidate, Manifest, check_json_size, json, sha256, verified},
};

const NAME_ANNOTATIONS: [&str; 2] = ["org.opencontainers.image.ref.name", "io.containerd.image.name"];

pub(crate) struct Local {
    path: PathBuf,
    /// `None` for a directory.
    members: Option<BTreeMap<Vec<u8>, Region>>,
    selector: Selector,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

struct Listed<T> {
    names: Vec<String>,
    digest: Digest,
    entry: T,
}

impl Local {
    pub(crate) async fn open(path: PathBuf, selector: Selector, cache: &Cache) -> Result<Self, Error> {
        if !path.try_exists().map_err(Error::io(&path))? {
            let help = "Correct the path, which is relative to the manifest or compose file.";
            return Err(Error::new("image-not-found", format!("{} does not exist", path.display()), help));
        }
        let cache = cache.clone();
        blocking(move || {
            let members = if path.is_dir() { None } else { Some(archive::members(&path, &cache)?) };
            Ok(Self { path, members, selector })
        })
        .await
    }

    pub(crate) fn roots(&self) -> Result<Vec<Candidate>, Error> {
        if self.contains("index.json") {
            let index: Manifest = json(&self.read("index.json")?, "index.json")?;
            let listed = index.manifests.into_iter().flatten().map(|entry| Listed {
                names: NAME_ANNOTATIONS
                    .iter()
                    .filter_map(|key| entry.annotations.as_ref()?.get(*key).cloned())
                    .collect(),
                digest: entry.digest.clone(),
                entry: Candidate::Descriptor(entry),
            });
            return self.choose(listed.collect());
        }
        if !self.contains("manifest.json") {
            let help = "Create it with `docker save` (not `docker export`), `podman save` or `skopeo copy`.";
            return Err(Error::new("image-invalid", "it has neither index.json nor manifest.json", help));
        }
        let mut listed = Vec::new();
        for mut entry in json::<Vec<Saved>>(&self.read("manifest.json")?, "manifest.json")? {
            // The configuration is named after its digest, which is the image's id.
            let stem = Path::new(&entry.config).file_stem().unwrap_or_default().to_string_lossy();
            let named = format!("sha256:{}", stem.trim_start_matches("sha256:")).parse();
            let digest = named.or_else(|_| self.read(&entry.config).map(|bytes| sha256(&bytes)))?;
            listed.push(Listed {
                names: entry.repo_tags.take().unwrap_or_default(),
                digest: digest.clone(),
                entry: (entry, digest),
            });
        }
        let (saved, digest) = self.choose(listed)?.swap_remove(0);
        let config = verified(self.read(&saved.config)?, &digest)?;
        Ok(vec![Candidate::Saved { config, layers: saved.layers.unwrap_or_default() }])
    }

    /// At least one entry. Entries with the same names are the platforms of one image.
    fn choose<T>(&self, mut listed: Vec<Listed<T>>) -> Result<Vec<T>, Error> {
        let Selector { tag, digest } = &self.selector;
        let name = |it: &Listed<T>| it.names.last().cloned().unwrap_or_else(|| it.digest.to_string());
        let names = listed.iter().take(20).map(name).collect::<Vec<_>>().join(", ");
        let missing = |problem: &str| {
            Error::new(
                "image-not-found",
                format!("{problem} (it has: {names})"),
                "Append one of these to the path, as PATH:TAG.",
            )
        };
        let is_one = |all: &[Listed<T>]| all.iter().all(|it| it.names == all[0].names || it.digest == all[0].digest);
        if listed.is_empty() {
            return Err(Error::invalid("it holds no image"));
        }
        if let Some(tag) = tag.as_deref().or((digest.is_none() && !is_one(&listed)).then_some("latest")) {
            listed.retain(|it| it.names.iter().any(|name| is_named(name, tag)));
            if listed.is_empty() {
                return Err(missing(&format!("there is no tag {tag:?}")));
            }
        }
        if let Some(digest) = digest {
            let message = format!("digest mismatch: pinned {digest}, found {}", listed[0].digest);
            listed.retain(|it| it.digest.to_string() == *digest);
            if listed.is_empty() {
                return Err(Error::new("image-digest", message, "Correct the digest, or restore the pinned image."));
            }
        }
        if !is_one(&listed) {
            return Err(missing("several images match"));
        }
        Ok(listed.into_iter().map(|it| it.entry).collect())
    }

    pub(crate) fn has(&self, digest: &Digest) -> bool {
        self.contains(&blob_name(digest))
    }

    pub(crate) fn document(&self, digest: &Digest) -> Result<Vec<u8>, Error> {
        verified(self.read(&blob_name(digest))?, digest)
    }

    pub(crate) async fn layer(&self, blob: Blob, cache: &Cache) -> Result<(Checked, PathBuf), Error> {
        let (name, digest, size) = match blob {
            Blob::Descriptor(it) => (blob_name(&it.digest), Some(it.digest), Some(it.size)),
            Blob::File(name) => (name, None, None),
        };
        let (region, cache) = (self.region(&name)?, cache.clone());
        if let Some(size) = size.filter(|size| *size != region.length) {
            return Err(Error::corrupt(format!("{name} has {} bytes, not the declared {size}", region.length)));
        }
        let in_place = self.members.is_none().then(|| self.path.join(name));
        blocking(move || {
            let checked = region.check(digest.as_ref(), &cache)?;
            let path = in_place.map_or_else(|| cache.store(&region, &checked), Ok)?;
            Ok((checked, path))
        })
        .await
    }

    fn contains(&self, name: &str) -> bool {
        !self.region(name).is_err_and(|error| error.code == "image-invalid")
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, Error> {
        let (mut region, mut bytes) = (self.region(name)?, Vec::new());
        check_json_size(region.length, name)?;
        region.read_to_end(&mut bytes).map_err(Error::io(&self.path))?;
        Ok(bytes)
    }

    fn region(&self, name: &str) -> Result<Region, Error> {
        let missing = || Error::invalid(format!("its file {name} is missing"));
        let key = archive::normalize(name.as_bytes())?;
        match &self.members {
            Some(members) => members.get(&key).cloned().ok_or_else(missing),
            None if matches!(self.path.join(name).try_exists(), Ok(false)) => Err(missing()),
            None => Region::open(&self.path.join(name)),
        }
    }
}

fn blob_name(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

/// Tools record `v1`, `shop:v1` or `docker.io/library/shop:v1`, and users type any of them.
fn is_named(name: &str, wanted: &str) -> bool {
    let wanted = wanted.trim_start_matches("docker.io/").trim_start_matches("library/");
    [name, name.trim_end_matches(":latest")]
        .iter()
        .any(|name| name.strip_suffix(wanted).is_some_and(|rest| rest.is_empty() || rest.ends_with([':', '/'])))
}
