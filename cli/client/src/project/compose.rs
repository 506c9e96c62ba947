//! A compose file as a manifest and a draft. The manifest's parser checks `x-bocage` and the volumes.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    path::{Path, PathBuf},
};

use bocage_api::words::Phase;
use bocage_compose::{Content, Generator, Input, Previous, Shipped};
use bocage_protocol::{
    manifest::{Manifest, ManifestError, Parsed},
    placement::Policy,
};
use bocage_workload::{App, Edge, Layer, Mount, MountSource};
use toml::{Table, Value};

use super::{
    Parts, Project, checkout,
    containers::{Draft, Origin},
};
use crate::{
    confirm,
    control::Control,
    failure::{Exit, Failure},
    folders,
    project::{existing::Existing, manifest::Found},
    say::{self, Say},
};

/// Manifest sections that compose has its own keys for.
const NATIVE: [&str; 6] = ["container", "site", "component", "resources", "checks", "volumes"];

pub(super) struct Compose {
    input: Input,
    pub(super) project: bocage_compose::Project,
    pub(super) obstacle: Option<bocage_compose::Obstacle>,
    may_ask: bool,
    /// It is from the catalogue, so the user cannot put settings in it.
    is_fixed: bool,
}

pub(super) fn failure(error: &bocage_compose::Error) -> Failure {
    let bocage_compose::Error { file, line, column, message, help, others } = error;
    if others.is_empty() {
        return Failure::new(Exit::Usage, "compose", format!("{}:{line}:{column}: {message}", file.display()))
            .next(help);
    }
    // The message lists each problem with its own fix.
    Failure::new(Exit::Usage, "compose", error.to_string()).next("correct each of these problems")
}

fn input(path: &Path) -> Input {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    Input::new(path, variables.collect())
}

/// The shell's `COMPOSE_FILE` makes only the current directory a project.
pub(super) fn is_project(directory: &Path) -> bool {
    let mut input = input(directory);
    input.environment.retain(|name, _| name != "COMPOSE_FILE" || directory == Path::new("."));
    input.has_project()
}

/// Checks a compose file or its directory. [`Project::relate`] completes the result.
pub(super) fn read(path: &Path) -> Result<(Found, Option<Draft>), Failure> {
    translate(input(path), false).map(|(found, draft)| (found, Some(draft)))
}

/// Drops most variables, because a `DB_PASSWORD` that is meant for another project would replace the app's own.
pub(super) fn read_catalog(entry: &crate::catalog::Entry) -> Result<(Found, Option<Draft>), Failure> {
    let mut input = input(&entry.cached()?);
    input.environment.retain(|name, _| name == "ADMIN_EMAIL" || name.ends_with("_IMAGE"));
    translate(input, true).map(|(found, draft)| (found, Some(draft)))
}

fn translate(input: Input, is_fixed: bool) -> Result<(Found, Draft), Failure> {
    let (project, path) = (input.load().map_err(|error| failure(&error))?, &input.path);
    let folder = if path.is_dir() { path.join(".") } else { path.with_file_name(".") };
    let found = Found::of(manifest(&project, path, input.previous.is_none())?, folder);
    let (app, images, platform) = (project.app.clone(), project.images.clone(), project.architecture.clone());
    let options = project.options.clone();
    Ok((
        found,
        Draft {
            app,
            options,
            images,
            platform,
            origin: Origin::Compose(Box::new(Compose { input, project, obstacle: None, may_ask: false, is_fixed })),
        },
    ))
}

impl Project {
    /// Translates a compose file again, now that the app it replaces is known.
    pub fn relate(&mut self, existing: Option<&Existing>) -> Result<(), Failure> {
        let Parts::Containers(manifest, draft) = &mut self.parts else { return Ok(()) };
        let Origin::Compose(compose) = &draft.origin else { return Ok(()) };
        let mut input = compose.input.clone();
        (input.previous, input.name) = (Some(existing.map(previous).unwrap_or_default()), Some(manifest.app.clone()));
        let (mut found, new) = translate(input, compose.is_fixed)?;
        if let Some(old) = existing.and_then(|it| it.release.clone()).filter(|_| compose.is_fixed) {
            let Manifest { policy, env, domains, .. } = &mut found.manifest;
            (policy.home, policy.requires, policy.max_price) =
                (old.policy.home, old.policy.requires, old.policy.max_price);
            (policy.voters, policy.allow_degraded, *env, *domains) =
                (old.policy.voters, old.policy.allow_degraded, old.env, old.domains);
        }
        (*manifest, *draft) = (found.manifest, new);
        draft.reserve(&mut manifest.policy)?;
        super::network::reserve(manifest);
        Ok(())
    }

    /// Gives `${BOCAGE_URL}` the ports of the node that this deploy goes through.
    pub async fn pin_edge(&mut self, control: &Control) -> Result<(), Failure> {
        let Parts::Containers(_, Draft { origin: Origin::Compose(compose), .. }) = &mut self.parts else {
            return Ok(());
        };
        if compose.project.options.needs_url() {
            let (status, mut edge) = (control.status().await?, Edge::default());
            edge.http_port = status.edge.and_then(|it| it.rsplit(':').next()?.parse().ok()).unwrap_or(80);
            (edge.mesh, edge.https_port) = (status.mesh, status.https_port);
            compose.project.options.edge = Some(edge);
        }
        Ok(())
    }

    /// Lets packaging ask about a doubtful public port, if there is a terminal.
    pub fn allow_questions(&mut self) {
        if let Parts::Containers(_, Draft { origin: Origin::Compose(compose), .. }) = &mut self.parts {
            compose.may_ask = true;
        }
    }

    /// Reports the values that differ from the app's. A generated secret stays, because a database may have stored it.
    pub fn compare_secrets(&mut self, current: &BTreeMap<String, Vec<u8>>) {
        let Parts::Containers(manifest, Draft { origin: Origin::Compose(compose), .. }) = &mut self.parts else {
            return;
        };
        let (app, bocage_compose::Project { secrets, generated, .. }) = (&manifest.app, &mut compose.project);
        secrets.retain(|name, value| {
let is_changed = current.get(name).is_some_and(|it| it != value);
if is_changed && generated.contains_key(name) {
say::warning(format!("{name} has another value here, but the app keeps its own. To change it: bocage secrets set {app} {name}"));
return false; }
if is_changed { say::warning(format!("this deploy replaces the secret {name} with the value on this machine")); }
true });
    }

    /// The secrets that the compose file generates and the app lacks.
    pub fn to_generate(&self, existing: Option<&Existing>) -> BTreeMap<String, Generator> {
        let given = self.secrets();
        let all =
            self.compose().into_iter().flat_map(|it| it.generated.clone()).filter(|it| !given.contains_key(&it.0));
        all.filter(|(name, _)| existing.is_none_or(|it| !it.full.status.secrets.contains(name))).collect()
    }
}

fn previous(Existing { full, contents, .. }: &Existing) -> Previous {
    let (mut previous, contents) = (Previous::default(), contents.clone().unwrap_or_default());
    previous.volumes = full.status.volumes.iter().cloned().collect();
    (previous.app, previous.options) = (contents.containers.unwrap_or_default(), contents.options.unwrap_or_default());
    previous.has_started =
        full.rollout.as_ref().is_some_and(|it| it.phase() == Phase::Healthy) && !full.status.instances.is_empty();
    previous.is_legacy = !previous.options.follows_docker && full.rollout.as_ref().is_none_or(|it| !it.is_first);
    previous
}

impl Compose {
    /// Packs the project's files, and makes the decisions that need the images. Returns the archives.
    pub(super) fn finish(
        &mut self,
        app: App,
        policy: &mut Policy,
        say: Say,
    ) -> Result<Vec<(String, PathBuf)>, Failure> {
        let (project, cache) = (&mut self.project, folders::images()?);
        let mut packed = Vec::<(Content, (Layer, PathBuf))>::new();
        project.app = app;
        for Shipped { service, target, read_only, source } in project.files.clone() {
            let archive = match (packed.iter().find(|it| it.0 == source), &source) {
                (Some((_, archive)), _) => archive.clone(),
                (None, Content::Path(path)) => {
                    checkout::warn(path, true);
                    bocage_image::pack_except(path, &project.withheld, &cache)?
                }
                (None, Content::Bytes(bytes)) => bocage_image::pack_bytes(bytes, &cache)?,
            };
            let service =
                project.app.services.iter_mut().find(|it| it.name == service).expect("files belong to a service");
            service.mounts.push(Mount { source: MountSource::Files(archive.0.clone()), target, read_only });
            packed.push((source, archive));
        }
        let mut files: Vec<_> = packed.into_iter().map(|(_, (layer, path))| (layer.path(), path)).collect();
        if let Some(doubt) = project.doubt().filter(|_| self.may_ask) {
            let ports: Vec<_> = doubt
                .candidates
                .iter()
                .map(|(service, port)| format!("{service}:{port}"))
                .chain(["none".into()])
                .collect();
            if let Some(index) = confirm::choose(&format!("Which port should be public? {}.", doubt.reason), &ports)? {
                project.answer(doubt.candidates.get(index).cloned());
            }
        }
        project.finish().map_err(|error| failure(&error))?;
        project.warnings.iter().for_each(say::warning);
        project.notes.iter().for_each(|note| say.step(note));
        for (volume, path) in &project.seeds {
            checkout::warn(path, true);
            let (layer, path) = bocage_image::pack_seed(path, &cache)?;
            files.push((layer.path(), path));
            project.options.seeds.insert(volume.clone(), layer);
        }
        for volume in manifest(project, &self.input.path, false)?.manifest.policy.volumes {
            policy.set_volume(volume);
        }
        Ok(files)
    }
}

fn manifest(project: &bocage_compose::Project, file: &Path, warns: bool) -> Result<Parsed, Failure> {
    let place = |key: &str| match project.locate(key) {
        Some(at) if !key.starts_with("volumes.") => format!("{}:{}: x-bocage.{key}", at.file.display(), at.line),
        Some(at) => format!("{}:{}: {key}", at.file.display(), at.line),
        None => format!("{}: {key}", file.display()),
    };
    if let Some(key) = NATIVE.iter().find(|key| project.settings.contains_key(**key)) {
        return Err(Failure::new(Exit::Usage, "compose", format!("{} is not supported", place(key)))
            .next("set this on the service or volume, with compose's own keys"));
    }
    let volume = |size: &Option<String>| {
        let size = size.iter().map(|size| ("size".to_owned(), size[..].into()));
        Value::Table(size.chain([("path".to_owned(), "/".into())]).collect())
    };
    let mut settings = project.settings.clone();
    settings.insert("app".into(), project.name.clone().into());
    settings.insert("container".into(), Table::from_iter([("build".into(), ".".into())]).into());
    settings.insert(
        "volumes".into(),
        Value::Table(project.volumes.iter().map(|(name, size)| (name.clone(), volume(size))).collect()),
    );
    let (text, keys) = flatten(&settings);
    let describe = |error: &ManifestError| {
        let key = keys.iter().rfind(|(start, _)| error.span.as_ref().is_some_and(|span| *start <= span.start));
        format!("{}: {}", place(key.map_or("", |(_, key)| key)), error.message)
    };
    let parsed = Manifest::parse_in_full(&text).map_err(|error| Failure {
        next: error.help.clone(),
        ..Failure::new(Exit::Usage, "compose", describe(&error))
    })?;
    parsed.warnings.iter().filter(|_| warns).map(describe).for_each(say::warning);
    Ok(parsed)
}

/// The settings as TOML, and the offset at which each dotted key starts.
fn flatten(settings: &Table) -> (String, Vec<(usize, String)>) {
    let (mut text, mut keys) = (String::new(), Vec::new());
    let mut line = |key: String, line: String| {
        keys.push((text.len(), key));
        let _ = writeln!(text, "{line}");
    };
    for (key, value) in settings.iter().filter(|(_, value)| !value.is_table()) {
        line(key.clone(), format!("{} = {value}", toml_edit::Key::new(key)));
    }
    for (name, section) in settings.iter().filter_map(|(name, value)| Some((name, value.as_table()?))) {
        line(name.clone(), format!("[{}]", toml_edit::Key::new(name)));
        for (key, value) in section {
            line(format!("{name}.{key}"), format!("{} = {value}", toml_edit::Key::new(key)));
        }
    }
    (text, keys)
}
