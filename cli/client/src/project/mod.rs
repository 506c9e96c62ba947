//! What a user deploys: finds out what a path holds, and packages it as a release.

pub mod generated;
pub mod manifest;
pub mod existing;
mod checkout;
mod clone;
mod compose;
mod containers;
mod inherit;
mod jobs;
mod naming;
pub mod network;
mod single;
pub mod source;
mod replicas;
pub mod split;
pub(crate) mod tier_files;
pub mod restarts;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use bocage_api::{rollout::Contents, words::Code};
use bocage_blob::{Local, Owner};
use bocage_protocol::{
    capacity::Capabilities,
    cell::Release,
    id::TenantId,
    manifest::{Attachment, Manifest, Source},
    text,
};
use bocage_workload::{MountSource, Value, app_name};
use bytes::Bytes;
use clap::Args;

use self::containers::Draft;
use crate::{
    catalog,
    failure::{Exit, Failure},
    project::{existing::Existing, manifest::Found},
    say::{self, Say},
    upload::Content,
};

const DOCKERFILES: [&str; 2] = ["Dockerfile", "Containerfile"];

#[derive(Debug, Args)]
pub struct What {
    /// A manifest, compose file, Dockerfile, .wasm component, project or site directory, or `catalog:NAME`
    #[arg(default_value = ".")]
    path: PathBuf,
    /// A container image to run without a manifest, such as nginx
    #[arg(long, value_name = "IMAGE", conflicts_with = "path")]
    image: Option<String>,
    /// The container's HTTP port [default: the manifest's, or the image's only EXPOSE]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// With --name, take the manifest's domains even from another of your apps
    #[arg(long)]
    move_domains: bool,
}

/// Read and checked. Nothing is pulled or built yet.
pub struct Project {
    parts: Parts,
    pub bucket: Option<Attachment>,
    pub given: Given,
    /// The project's directory, unless the app was named with `--name` or after an image.
    pub folder: Option<PathBuf>,
    /// The name that release 0.2.0 gave this site.
    pub former_name: Option<String>,
    /// The name that `--name` replaced.
    pub(crate) overridden_name: Option<String>,
    pub(crate) may_move_domains: bool,
}

/// Where a project's settings come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Given {
    /// The path is a manifest or compose file, or a directory with one.
    Manifest,
    /// A manifest further up names the path as its content.
    Above,
    Nothing,
}

enum Parts {
    Component(Package),
    Site(Found),
    Containers(Manifest, Draft),
}

/// An app with its content.
pub struct Package {
    pub manifest: Manifest,
    pub content: Content,
    /// From a compose file.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Set only if the app lacks them.
    pub generated: BTreeMap<String, Vec<u8>>,
    /// Present if services get replicas. This package then stands for the whole, and is not released itself.
    pub split: Option<Box<split::Split>>,
    pub is_public: bool,
    pub contents: Contents,
}

impl Package {
    pub fn new(manifest: Manifest, component: Bytes) -> Self {
        Self::of(manifest, Content::Component(component))
    }

    fn of(mut manifest: Manifest, content: Content) -> Self {
        network::reserve(&mut manifest);
        if let Content::Site(local) | Content::Containers(local) = &content {
            let replica = &mut manifest.policy.replica;
            replica.disk_bytes = replica.disk_bytes.saturating_add(room_for(local.tree().size_bytes()));
        }
        Self {
            manifest,
            content,
            secrets: BTreeMap::new(),
            generated: BTreeMap::new(),
            split: None,
            is_public: true,
            contents: Contents::default(),
        }
    }

    pub fn has_secrets(&self) -> bool {
        !(self.secrets.is_empty() && self.generated.is_empty())
    }

    /// The app's secrets after this deploy. A generated value never replaces one, even in a race with another deploy.
    pub fn secrets_over(&self, current: BTreeMap<String, Vec<u8>>) -> BTreeMap<String, Vec<u8>> {
        self.generated.clone().into_iter().chain(current).chain(self.secrets.clone()).collect()
    }

    /// What the tenant signs.
    pub fn release(&self) -> Release {
        let Manifest { app, env, policy, domains, .. } = self.manifest.clone();
        Release { app, workload: self.content.workload(), env, policy, domains }
    }
}

impl What {
    /// An image or an entry of the catalogue has none.
    pub fn commit(&self) -> Option<String> {
        (self.image.is_none() && self.path.exists()).then(|| checkout::commit_of(&self.path))?
    }

    pub fn read(&self, name: Option<&str>) -> Result<Project, Failure> {
        let (found, draft) = self.find()?;
        let mut given = if found.file.is_some() || draft.is_some() { Given::Manifest } else { Given::Nothing };
        let overridden_name = name.map(|_| found.manifest.app.clone());
        let mut found = found.named(name)?;
        let is_unnamed_site =
            given == Given::Nothing && name.is_none() && matches!(found.manifest.source, Source::Site { .. });
        if given == Given::Nothing
            && self.image.is_none()
            && let Some(above) = naming::manifest_above(&found, is_unnamed_site)?
        {
            (found, given) = (above, Given::Above);
        }
        let folder = found.folder.join(".").canonicalize().ok().filter(|_| name.is_none() && self.image.is_none());
        let former_name = is_unnamed_site.then(|| naming::former_site_name(&self.path));
        let (bucket, may_move_domains) = (found.bucket.take(), self.move_domains);
        let parts = self.parts(found, draft)?;
        Ok(Project { parts, bucket, given, folder, former_name, overridden_name, may_move_domains })
    }

    fn parts(&self, mut found: Found, draft: Option<Draft>) -> Result<Parts, Failure> {
        found.manifest.policy.cron.iter().try_for_each(jobs::check_schedule)?;
        if self.port.is_some() && (draft.is_some() || found.container.is_none()) {
            return Err(Failure::new(Exit::Usage, Code::Port, "--port applies only to a single container")
                .next("remove it; in a compose file, set x-bocage.public to \"SERVICE:PORT\""));
        }
        if let Some(mut container) = found.container.take() {
            container.port = self.port.or(container.port);
            let draft = draft.map_or_else(|| single::draft(&found, container), Ok)?;
            draft.reserve(&mut found.manifest.policy)?;
            network::check_services(&found.manifest, &draft.app)?;
            network::reserve(&mut found.manifest);
            return Ok(Parts::Containers(found.manifest, draft));
        }
        if matches!(found.manifest.source, Source::Site { .. }) {
            found.manifest.policy.needs = Some(Capabilities::BLOBS | Capabilities::SITE);
            network::reserve(&mut found.manifest);
            return Ok(Parts::Site(found));
        }
        found.package().map(Parts::Component).map_err(|failure| match failure.exit {
            Exit::NotFound => failure.next("build the component first, or correct its path"),
            _ => failure,
        })
    }

    pub fn catalog_entry(&self) -> Result<Option<catalog::Entry>, Failure> {
        self.path.to_str().and_then(|it| it.strip_prefix("catalog:")).map(catalog::find).transpose()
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
        if let Some(entry) = self.catalog_entry()? {
            return compose::read_catalog(&entry);
        }
        if path.is_dir() && !has_any(path, is_manifest) {
            if compose::is_project(path) {
                return compose::read(path);
            }
            let code = source::Code(path);
            if code.has_dockerfile() {
                return implied(path, &directory_name(path), "container", &[("build", ".")]);
            }
            code.reject_front_end()?;
            if has_any(path, |file| has_extension(file, &["html", "htm"])) {
                return implied(path, &naming::site_name(path), "site", &[("path", ".")]);
            }
            if let Some(stack) = code.stack() {
                code.require_builder(stack)?;
                return implied(path, &directory_name(path), "container", &[("build", ".")]);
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
        Found::at(path).map(|found| (found, None)).map_err(|failure| match failure.code() {
            Code::Unreadable if file.contains(':') => {
                failure.next(format!("for an image, use --image {}", path.display()))
            }
            Code::NoManifest => failure.next(
                "pass the path of a bocage.toml, compose file, Dockerfile, static site or .wasm file, or create a \
                 project: bocage init",
            ),
            _ => failure,
        })
    }
}

impl Project {
    /// Its policy lacks the size of its content.
    pub const fn manifest(&self) -> &Manifest {
        let (Parts::Component(Package { manifest, .. })
        | Parts::Site(Found { manifest, .. })
        | Parts::Containers(manifest, _)) = &self.parts;
        manifest
    }

    const fn manifest_mut(&mut self) -> &mut Manifest {
        let (Parts::Component(Package { manifest, .. })
        | Parts::Site(Found { manifest, .. })
        | Parts::Containers(manifest, _)) = &mut self.parts;
        manifest
    }

    pub fn rename(&mut self, app: String) {
        self.manifest_mut().app = app;
    }

    pub(crate) fn drop_domain(&mut self, domain: &str) {
        self.manifest_mut().domains.retain(|named| named != domain);
    }

    /// Rejects a site without a manifest that looks like source code or holds keys.
    pub fn check_exposure(&self) -> Result<(), Failure> {
        let Parts::Site(Found { file: None, folder, .. }) = &self.parts else { return Ok(()) };
        let is_source =
            folder.join("package.json").exists().then_some("it has a package.json, so it looks like source code");
        let exposure = bocage_site::exposure(folder, &bocage_site::Options { spa: false, exclude: Vec::new() })
            .map_err(|it| invalid_site(&it))?;
        let Some(risk) = exposure.as_deref().or(is_source) else { return Ok(()) };
        Err(Failure::new(Exit::Usage, "site", format!("not publishing {}: {risk}", folder.display())).next(
            "deploy the build's output directory, run server code with `bocage init`, or confirm this directory \
             with [site] path in a bocage.toml",
        ))
    }

    pub fn has_manifest(&self) -> bool {
        self.given != Given::Nothing
    }

    pub fn images(&self) -> impl Iterator<Item = &bocage_image::Source> {
        self.draft().into_iter().flat_map(|draft| draft.images.values())
    }

    /// The warnings and contents that are known without the images.
    pub fn preview(&self) -> (Vec<String>, Contents) {
        let mut contents = Contents::default();
        contents.containers = self.draft().map(Draft::preview);
        contents.options = self.draft().map(|it| it.options.clone());
        let warnings = self.compose().into_iter().flat_map(|it| it.warnings.clone());
        (warnings.chain(self.draft().into_iter().flat_map(Draft::replica_warnings)).collect(), contents)
    }

    pub fn notes(&self) -> Vec<String> {
        self.compose().map(|it| it.notes.clone()).unwrap_or_default()
    }

    pub fn secrets(&self) -> BTreeMap<String, Vec<u8>> {
        self.compose().map(|it| it.secrets.clone()).unwrap_or_default()
    }

    /// The secrets that must never become variables. An older CLI did not list those of the release that it deployed.
    pub fn file_secrets(&self, existing: Option<&Existing>) -> Vec<String> {
        let was_compose =
            |it: &&Contents| it.containers.iter().flat_map(|it| &it.services).any(|it| it.name != single::SERVICE);
        let before =
            existing.and_then(|it| it.contents.as_ref()).filter(|it| self.compose().is_some() || was_compose(it));
        let declared = self.compose().into_iter().flat_map(|it| it.declared_secrets().to_vec());
        Vec::from_iter(declared.chain(before.into_iter().flat_map(used_secrets)).collect::<BTreeSet<_>>())
    }

    pub async fn package(self, tenant: TenantId, say: Say) -> Result<Package, Failure> {
        match self.parts {
            Parts::Component(package) => Ok(package),
            Parts::Site(found) => {
                let local = pack_site(&found, Owner(tenant.0), say)?;
                let mut package = Package::of(found.manifest, Content::Site(local));
                package.contents.spa = found.spa;
                Ok(package)
            }
            Parts::Containers(manifest, draft) => Box::pin(draft.package(manifest, Owner(tenant.0), say)).await,
        }
    }

    const fn draft(&self) -> Option<&Draft> {
        if let Parts::Containers(_, draft) = &self.parts { Some(draft) } else { None }
    }

    fn compose(&self) -> Option<&bocage_compose::Project> {
        if let containers::Origin::Compose(it) = &self.draft()?.origin { Some(&it.project) } else { None }
    }
}

/// The secrets that a release mounts, or uses within other values.
pub fn used_secrets(contents: &Contents) -> Vec<String> {
    let mounts = contents.containers.iter().flat_map(|app| &app.services).flat_map(|service| &service.mounts);
    let names =
        mounts.filter_map(|it| if let MountSource::Secret(name) = &it.source { Some(name.clone()) } else { None });
    let options = contents.options.clone().unwrap_or_default();
    let values =
        options.values.into_iter().filter_map(|it| if let Value::Secret(name) = it { Some(name) } else { None });
    Vec::from_iter(names.filter(|it| !options.templates.contains_key(it)).chain(values).collect::<BTreeSet<_>>())
}

/// What each replica reserves for a release's files. It is rounded, so that small changes need no more room.
const fn room_for(size_bytes: u64) -> u64 {
    size_bytes.next_multiple_of(16 << 20)
}

fn pack_site(found: &Found, owner: Owner, say: Say) -> Result<Local, Failure> {
    let Source::Site { path } = &found.manifest.source else { unreachable!("only sites are packed") };
    let options = bocage_site::Options { spa: found.spa, exclude: found.file.iter().cloned().collect() };
    let dir = found.folder.join(path);
    checkout::warn(&dir, false);
    let packed = bocage_site::pack(dir, owner, &options).map_err(|it| invalid_site(&it))?;
    packed.warnings.iter().for_each(say::warning);
    say.step(format!("packed {}", say::counted(packed.files, "file")));
    Ok(packed.local)
}

fn invalid_site(error: &bocage_site::Error) -> Failure {
    Failure::new(Exit::Usage, "site", error.to_string())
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
    file.ends_with("bocage.toml") || (has_extension(file, &["toml"]) && has_workload(file))
}

fn has_workload(file: &Path) -> bool {
    let names_one = |text: String| {
        let starts = |word: &str| text.lines().any(|line| line.trim_start_matches([' ', '\t', '[']).starts_with(word));
        starts("app") && ["component", "container", "site"].into_iter().any(starts)
    };
    fs::read(file).and_then(|it| text::decode(&it)).is_ok_and(names_one)
}
