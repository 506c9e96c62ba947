//! What a user deploys: finds out what a path holds, and packages it as a release.

mod compose;
mod containers;
mod jobs;
mod single;

use std::{collections::BTreeMap, fs, path::Path};

use bocage_blob::{Local, Owner};
use bocage_protocol::{
    capacity::Capabilities,
    cell::Release,
    id::TenantId,
    manifest::{Attachment, Manifest, Source},
    placement::Policy,
    text,
};
use bocage_workload::app_name;
use bytes::Bytes;
use clap::Args;

use self::containers::Draft;
use crate::{
    failure::{Exit, Failure},
    manifest::{self, Found},
    say::{self, Say},
    upload::Content,
};

/// A site in such a directory is named after the directory above, so that two projects do not overwrite each other.
const OUTPUT_DIRECTORIES: [&str; 8] = ["public", "dist", "build", "_site", "out", "www", "html", "public_html"];
const DOCKERFILES: [&str; 2] = ["Dockerfile", "Containerfile"];

#[derive(Debug, Args)]
pub(crate) struct What {
    /// A manifest, compose file, Dockerfile or .wasm component, a directory with one, or a static site's directory
    #[arg(default_value = ".")]
    path: std::path::PathBuf,
    /// A container image to run without a manifest, such as nginx
    #[arg(long, value_name = "IMAGE", conflicts_with = "path")]
    image: Option<String>,
    /// The container's HTTP port [default: the manifest's, or the image's only EXPOSE]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
}

/// Read and checked. Nothing is pulled or built yet.
pub(crate) enum Project {
    Component(Package),
    Site(Found),
    Containers(Manifest, Draft),
}

/// An app with its content.
pub(crate) struct Package {
    pub(crate) manifest: Manifest,
    pub(crate) content: Content,
    /// From a compose file.
    pub(crate) secrets: BTreeMap<String, Vec<u8>>,
    pub(crate) is_public: bool,
}

impl Package {
    pub(crate) fn new(manifest: Manifest, component: Bytes) -> Self {
        Self::of(manifest, Content::Component(component))
    }

    fn of(mut manifest: Manifest, content: Content) -> Self {
        if let Content::Site(local) | Content::Containers(local) = &content {
            let replica = &mut manifest.policy.replica;
            // Rounded, so that small changes need no more room.
            replica.disk_bytes =
                replica.disk_bytes.saturating_add(local.tree().size_bytes().next_multiple_of(16 << 20));
        }
        Self { manifest, content, secrets: BTreeMap::new(), is_public: true }
    }

    /// What the tenant signs.
    pub(crate) fn release(&self) -> Release {
        let Manifest { app, env, policy, domains, .. } = self.manifest.clone();
        Release { app, workload: self.content.workload(), env, policy, domains }
    }
}

impl What {
    pub(crate) fn read(&self, name: Option<&str>) -> Result<Project, Failure> {
        self.read_with_bucket(name).map(|(project, _)| project)
    }

    /// Also returns the manifest's `[bucket]`.
    pub(crate) fn read_with_bucket(&self, name: Option<&str>) -> Result<(Project, Option<Attachment>), Failure> {
        let (mut found, draft) = self.find()?;
        let bucket = found.bucket.take();
        Ok((self.project(found.named(name)?, draft)?, bucket))
    }

    fn project(&self, mut found: Found, draft: Option<Draft>) -> Result<Project, Failure> {
        found.manifest.policy.cron.iter().try_for_each(jobs::check_schedule)?;
        if self.port.is_some() && (draft.is_some() || found.container.is_none()) {
            return Err(Failure::new(Exit::Usage, "port", "--port applies only to a single container")
                .next("remove it; in a compose file, set x-bocage.public to \"SERVICE:PORT\""));
        }
        if let Some(mut container) = found.container.take() {
            container.port = self.port.or(container.port);
            let draft = draft.map_or_else(|| single::draft(&found, container), Ok)?;
            draft.reserve(&mut found.manifest.policy)?;
            return Ok(Project::Containers(found.manifest, draft));
        }
        if matches!(found.manifest.source, Source::Site { .. }) {
            found.manifest.policy.needs = Some(Capabilities::BLOBS | Capabilities::SITE);
            return Ok(Project::Site(found));
        }
        found.package().map(Project::Component).map_err(|failure| match failure.exit {
            Exit::NotFound => failure.next("build the component first, or correct its path"),
            _ => failure,
        })
    }

    fn find(&self) -> Result<(Found, Option<Draft>), Failure> {
        let path = &self.path;
        if let Some(image) = &self.image {
            let local =
                image.split_once(':').filter(|(scheme, _)| scheme.starts_with("oci") || scheme.starts_with("docker-"));
            let last = local.map_or(&image[..], |(_, rest)| rest).rsplit('/').next().unwrap_or_default();
            return implied(
                path,
                last.split([':', '@', '.']).next().unwrap_or_default(),
                "container",
                &[("image", image)],
            );
        }
        if path.is_dir() && !has_any(path, is_manifest) {
            if let Some(file) = bocage_compose::find(path) {
                return compose::read(&file);
            }
            if DOCKERFILES.iter().any(|name| path.join(name).is_file()) {
                return implied(path, &directory_name(path), "container", &[("build", ".")]);
            }
            if has_any(path, |file| has_extension(file, &["html", "htm"])) {
                let name = directory_name(path);
                let name =
                    if OUTPUT_DIRECTORIES.contains(&&name[..]) { directory_name(&path.join("..")) } else { name };
                return implied(path, &name, "site", &[("path", ".")]);
            }
        }
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_file() && has_extension(path, &["yaml", "yml"]) {
            return compose::read(path);
        }
        if path.is_file() && file.split('.').any(|part| DOCKERFILES.contains(&part)) {
            let folder = path.with_file_name(".");
            return implied(&folder, &directory_name(&folder), "container", &[("build", "."), ("dockerfile", &file)]);
        }
        if path.is_file() && has_extension(path, &["html", "htm"]) {
            return Err(
                Failure::new(Exit::Usage, "site", format!("{file} is a single page")).next("deploy its directory")
            );
        }
        Found::at(path).map(|found| (found, None)).map_err(|failure| match failure.code.as_str() {
            "unreadable" if file.contains(':') => failure.next(format!("for an image, use --image {}", path.display())),
            "no-manifest" => failure.next(
                "pass the path of a bocage.toml, compose file, Dockerfile, static site or .wasm file, or create a \
                 project: bocage init",
            ),
            _ => failure,
        })
    }
}

impl Project {
    /// The app's name, and its policy without the size of its content.
    pub(crate) fn outline(&self) -> (&str, &Policy) {
        let (Self::Component(Package { manifest, .. })
        | Self::Site(Found { manifest, .. })
        | Self::Containers(manifest, _)) = self;
        (&manifest.app, &manifest.policy)
    }

    pub(crate) async fn package(self, tenant: TenantId, say: Say) -> Result<Package, Failure> {
        match self {
            Self::Component(package) => Ok(package),
            Self::Site(found) => {
                let local = pack_site(&found, Owner(tenant.0), say)?;
                Ok(Package::of(found.manifest, Content::Site(local)))
            }
            Self::Containers(manifest, draft) => Box::pin(draft.package(manifest, Owner(tenant.0), say)).await,
        }
    }
}

fn pack_site(found: &Found, owner: Owner, say: Say) -> Result<Local, Failure> {
    let Source::Site { path } = &found.manifest.source else { unreachable!("only sites are packed") };
    let options = bocage_site::Options { spa: found.spa, exclude: found.file.iter().cloned().collect() };
    let dir = found.folder.join(path);
    let invalid = |error: bocage_site::Error| Failure::new(Exit::Usage, "site", error.to_string());
    if found.file.is_none() {
        let is_source =
            found.folder.join("package.json").exists().then_some("it has a package.json, so it looks like source code");
        if let Some(risk) = bocage_site::exposure(&dir, &options).map_err(invalid)?.as_deref().or(is_source) {
            return Err(Failure::new(
                Exit::Usage,
                "site",
                format!("not publishing {}: {risk}", found.folder.display()),
            )
            .next("deploy the build's output directory, or confirm this one with [site] path in a bocage.toml"));
        }
    }
    let packed = bocage_site::pack(dir, owner, &options).map_err(invalid)?;
    packed.warnings.iter().for_each(say::warning);
    say.step(format!("packed {}", say::counted(packed.files, "file")));
    Ok(packed.local)
}

/// The manifest of a project that has none.
fn implied(folder: &Path, name: &str, section: &str, keys: &[(&str, &str)]) -> Result<(Found, Option<Draft>), Failure> {
    let name = Some(app_name(name)).filter(|name| !name.is_empty()).unwrap_or_else(|| section.to_owned());
    let keys: toml::Table = keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).into())).collect();
    let parsed = manifest::parse_in_full(&name, &format!("app = \"{name}\"\n[{section}]\n{keys}"))?;
    Ok((Found::of(parsed, folder.to_owned()), None))
}

fn directory_name(path: &Path) -> String {
    path.canonicalize().unwrap_or_default().file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|own| extensions.iter().any(|it| own.eq_ignore_ascii_case(it)))
}

fn has_any(folder: &Path, is_wanted: impl Fn(&Path) -> bool) -> bool {
    fs::read_dir(folder).into_iter().flatten().flatten().any(|entry| is_wanted(&entry.path()))
}

/// As opposed to another tool's settings, such as `fly.toml` or `netlify.toml`.
fn is_manifest(file: &Path) -> bool {
    let has_workload = |text: String| {
        let starts = |word: &str| text.lines().any(|line| line.trim_start_matches([' ', '\t', '[']).starts_with(word));
        starts("app") && ["component", "container", "site"].into_iter().any(starts)
    };
    file.ends_with("bocage.toml")
        || (has_extension(file, &["toml"]) && fs::read(file).and_then(|it| text::decode(&it)).is_ok_and(has_workload))
}
