//! Resolves a container app's images, and packs them with its description into one tree.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use bocage_blob::{Builder, Owner};
use bocage_compose::internal::Repository;
use bocage_image::{Build, Event, Resolved, Source};
use bocage_protocol::{
    capacity::Capabilities,
    manifest::{Container, Manifest},
    network::Network,
    placement::Policy,
    resources::Resources,
};
use bocage_workload::{APP_FILE, App, OPTIONS_FILE, Options, internal::portable_command};

use super::{
    Package,
    clone::Checkout,
    compose, single,
    source::{Code, build_input::BuildInput, procfile::Procfile},
    split::{Piece, Split},
    tier_files,
};
use crate::{
    failure::{Exit, Failure},
    folders,
    progress::Progress,
    say::Say,
    upload::Content,
};

/// An app whose services have no images yet.
pub(crate) struct Draft {
    pub(super) app: App,
    pub(super) options: Options,
    pub(super) images: BTreeMap<String, Source>,
    pub(super) platform: Option<String>,
    pub(super) origin: Origin,
}

pub(super) enum Origin {
    Manifest(Container),
    Compose(Box<compose::Compose>),
    /// The running release, with `--port` and the ports that its image exposes.
    Kept {
        port: Option<u16>,
        exposed: Vec<u16>,
    },
}

impl From<bocage_image::Error> for Failure {
    fn from(error: bocage_image::Error) -> Self {
        Self::new(Exit::Failed, error.code, error.message).next(error.help)
    }
}

impl Draft {
    fn architecture(&self) -> Result<(&'static str, Capabilities), Failure> {
        let platform = self.platform.as_deref().unwrap_or("amd64");
        let known = bocage_image::architecture(platform).and_then(|it| Some((it, Capabilities::containers(it)?)));
        known.ok_or_else(|| {
            Failure::new(Exit::Usage, "architecture", format!("no node runs the platform {platform:?}"))
                .next("set platform to \"linux/amd64\" or \"linux/arm64\"")
        })
    }

    /// States in the policy what an instance needs.
    pub(super) fn reserve(&self, policy: &mut Policy) -> Result<(), Failure> {
        let app = &self.app;
        let outbound = Capabilities::OUTBOUND.when(app.outbound.as_ref().is_none_or(|hosts| !hosts.is_empty()));
        let options = Capabilities::CONTAINER_OPTIONS.when(self.options.are_required());
        policy.needs = Some(policy.needs.unwrap_or(Capabilities::BLOBS) | self.architecture()?.1 | outbound | options);
        policy.instance = resources(app, &self.options);
        Ok(())
    }

    pub(super) async fn package(mut self, mut manifest: Manifest, owner: Owner, say: Say) -> Result<Package, Failure> {
        let (architecture, _) = self.architecture()?;
        let (mut files, mut resolved) = (BTreeMap::new(), Vec::<(&Source, Resolved)>::new());
        for service in &mut self.app.services {
            let source = &self.images[&service.name];
            let earlier = resolved.iter().position(|(known, _)| *known == source);
            if earlier.is_none() {
                resolved.push((source, resolve(source, &manifest.env, architecture, say).await?));
            }
            let Resolved { image, files: paths } = &resolved[earlier.unwrap_or(resolved.len() - 1)].1;
            files.extend(image.layers.iter().map(bocage_workload::Layer::path).zip(paths.iter().cloned()));
            service.image = image.clone();
        }
        let (mut secrets, network) = (BTreeMap::new(), Network::of(&manifest.env));
        match &mut self.origin {
            Origin::Manifest(container) => single::finish(&mut self.app, container, &network)?,
            Origin::Kept { port, exposed } => single::finish_kept(&mut self.app, *port, exposed),
            Origin::Compose(compose) => {
                files.extend(compose.finish(self.app, &mut manifest.policy, say)?);
                let project = &compose.project;
                (self.app, self.options, secrets) =
                    (project.app.clone(), project.options.clone(), project.secrets.clone());
                if self.app.release_command.is_none() {
                    warn_of_release_lines(&self.images);
                }
            }
        }
        if let Some(release) = &mut self.app.release_command
            && let Some(service) = self.app.services.iter().find(|service| service.name == release.service)
        {
            release.command = portable_command(service, &release.command);
        }
        super::network::check_exposure(&network, &self.app);
        self.app
            .check()
            .and_then(|()| self.options.check(&self.app))
            .and_then(|()| self.app.services.iter().try_for_each(|service| service.stop_signal_number().map(drop)))
            .map_err(|error| Failure::new(Exit::Usage, "container", error.0))?;
        manifest.policy.cron.iter().try_for_each(|job| super::jobs::check_target(job, &self.app))?;
        self.reserve(&mut manifest.policy)?;
        self.replica_warnings().iter().for_each(crate::say::warning);
        let split = self.split(&manifest)?;
        let mut package = pack(Piece { manifest, app: self.app, options: self.options }, &files, owner)?;
        (package.secrets, package.split) = (secrets, split.map(|it| Box::new(Split { files, ..it })));
        Ok(package)
    }

    /// The app with the public port that was asked for.
    pub(super) fn preview(&self) -> App {
        let (mut app, service) = (self.app.clone(), self.app.services[0].name.clone());
        if let Origin::Manifest(Container { public: true, port: Some(port), .. })
        | Origin::Kept { port: Some(port), .. } = self.origin
        {
            app.ingress = Some(bocage_workload::Ingress { service, port, http2: false });
        }
        app
    }
}

/// A compose app has one release command for all its services, so no service's Procfile can set it.
fn warn_of_release_lines(images: &BTreeMap<String, Source>) {
    for (service, source) in images {
        if let Source::Build(Build { context, dockerfile: None, .. }) = source
            && !Code(context).has_dockerfile()
            && Procfile::read(context).is_ok_and(|procfile| procfile.release().is_some())
        {
            crate::say::warning(format!(
                "service {service} does not run its Procfile's release line: copy it to x-bocage.release_command"
            ));
        }
    }
}

pub(super) fn resources(app: &App, options: &Options) -> Resources {
    Resources {
        cpu_millis: app.cpu_millis(),
        memory_bytes: app.memory_bytes(),
        disk_bytes: app.disk_bytes() + options.disk_bytes(),
    }
}

/// `files` may have more than the app needs.
pub(super) fn pack(piece: Piece, files: &BTreeMap<String, PathBuf>, owner: Owner) -> Result<Package, Failure> {
    pack_with_tiers(piece, &[], files, owner)
}

/// The same for a main app, whose release also holds [its tiers' files](tier_files).
pub(super) fn pack_with_tiers(
    main: Piece,
    tiers: &[Piece],
    files: &BTreeMap<String, PathBuf>,
    owner: Owner,
) -> Result<Package, Failure> {
    let pieces = || [&main].into_iter().chain(tiers);
    let layers = pieces().flat_map(|piece| piece.options.layers(&piece.app));
    let needed: Vec<_> = layers.map(bocage_workload::Layer::path).collect();
    let apps: Vec<_> = pieces().map(|piece| piece.manifest.app.clone()).collect();
    let (mut tree, Piece { manifest, app, options }) = (Builder::new(owner), main);
    for (path, bytes) in tiers.iter().enumerate().flat_map(|(index, tier)| tier_files::encode(index, tier, &apps)) {
        tree.add_bytes(&path, bytes.into())?;
    }
    tree.add_bytes(APP_FILE, options.encode_app(&app).into())?;
    let options = Some(options).filter(|it| *it != Options::default());
    options.iter().try_for_each(|it| tree.add_bytes(OPTIONS_FILE, it.encode().into()))?;
    files.iter().filter(|it| needed.contains(it.0)).try_for_each(|(name, path)| tree.add_file(name, path))?;
    let mut package = Package::of(manifest, Content::Containers(tree.finish()));
    package.is_public = app.ingress.is_some() || !Network::of(&package.manifest.env).routes.is_empty();
    (package.contents.containers, package.contents.options) = (Some(app), options);
    Ok(package)
}

/// `settings` are the app's variables.
async fn resolve(
    source: &Source,
    settings: &[(String, String)],
    architecture: &str,
    say: Say,
) -> Result<Resolved, Failure> {
    if let Source::Build(build) = source
        && let Some(repository) = Repository::of(&build.context)
    {
        say.step(format!("fetching {} from {repository}", repository.reference));
        let parent = folders::checkouts()?;
        let checkout = bocage_task::blocking(move || Checkout::fetch(&repository, &parent)).await?;
        let local = Source::Build(Build { context: checkout.context.clone(), ..build.clone() });
        return resolve_here(&local, settings, architecture, say).await;
    }
    resolve_here(source, settings, architecture, say).await
}

async fn resolve_here(
    source: &Source,
    settings: &[(String, String)],
    architecture: &str,
    say: Say,
) -> Result<Resolved, Failure> {
    let options = image_options(architecture, say)?;
    let resolved = match source {
        Source::Reference { text, .. } => {
            say.detail(format!("resolving {text}"));
            bocage_image::resolve(source, &options).await?
        }
        Source::Build(build) => {
            super::checkout::warn(&build.context, true);
            let BuildInput { build, variables, files } = BuildInput::of(build, settings)?;
            if !variables.is_empty() {
                let names: Vec<_> = variables.keys().map(String::as_str).collect();
                say.step(format!("the build gets {}", names.join(", ")));
            }
            let mut built = bocage_image::internal::build_with_files(build, &files, &options).await?;
            let defaults = &mut built.image.config.env;
            defaults.retain(|(name, _)| !variables.contains_key(name));
            defaults.extend(variables);
            built
        }
    };
    say.detail(format!("pinned {} at {}", resolved.image.reference, resolved.image.digest));
    Ok(resolved)
}

fn image_options(architecture: &str, say: Say) -> Result<bocage_image::Options, Failure> {
    let (bar, layers) = (Progress::new(say, "pulling"), Mutex::new(BTreeMap::new()));
    let progress = Arc::new(move |event| match (event, layers.lock()) {
        (Event::Building { tool }, _) => say.step(format!("building with {tool}")),
        (Event::Downloading { digest, done_bytes, total_bytes }, Ok(mut layers)) => {
            layers.insert(digest, (done_bytes, total_bytes));
            bar.set(layers.values().map(|it| it.0).sum(), layers.values().map(|it| it.1).sum());
        }
        _ => {}
    });
    Ok(bocage_image::Options { cache: folders::images()?, architecture: architecture.into(), progress })
}
