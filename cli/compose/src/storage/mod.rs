//! Decides what outlasts a deploy. Each mount whose writes will not last gets a warning.
//!
//! A volume that the file does not name is named after its path. Later deploys find it by that name, whatever the local
//! directory holds by then.

mod syntax;
mod named;
mod binds;
mod nested;
mod source;
mod contents;
mod anonymous;
mod borrowed;

use std::path::{Path, PathBuf};

use bocage_workload::{Mount, MountOptions, MountSource, Service};

use self::syntax::{Kind, Spec};
pub(crate) use self::{binds::Bind, borrowed::Lender, syntax::target};
use crate::{Location, Project, error::Result, node::Node, translate::Translator};

/// Mounts in one project, and entries of `x-bocage.keep` and `ship`.
const MOUNTS_MAX: usize = 1_024;

/// An entry of `x-bocage.keep` or `x-bocage.ship`: a bind mount's source, or a path in the containers.
#[derive(Clone, Debug)]
pub(crate) struct Choice {
    text: String,
    source: PathBuf,
    keeps: bool,
    size: Option<String>,
    at: Location,
    is_used: bool,
}

impl Choice {
    /// The path of `PATH` or `SERVICE:PATH`.
    fn target_in(&self, service: &str) -> Option<&Path> {
        let path = self.text.strip_prefix(service).and_then(|it| it.strip_prefix(':')).unwrap_or(&self.text);
        path.starts_with('/').then(|| Path::new(path))
    }
}

impl Translator<'_> {
    pub(crate) fn mounts(&mut self, service: &mut Service, node: &Node) -> Result {
        // The last mount of a target wins, which is how an override replaces one.
        let mut specs = self.borrowed_mounts(&service.name, node)?;
        for node in node.list("volumes") {
            self.attempt(|it| {
                let spec = it.mount_spec(node)?;
                specs.insert(spec.target.clone(), spec);
                Ok(())
            });
        }
        if self.binds.len() + specs.len() > MOUNTS_MAX {
            return Err(
                node.error(format!("there are over {MOUNTS_MAX} mounts"), "Mount directories instead of files.")
            );
        }
        for spec in specs.into_values() {
            self.attempt(|it| it.mount(service, spec));
        }
        for node in node.list("tmpfs") {
            let (path, options) = node.text()?.split_once(':').unwrap_or((node.text()?, ""));
            if !matches!(options, "" | "ro" | "rw") {
                self.ignored.insert("tmpfs options".into());
            }
            let target = target(path, node)?;
            service.mounts.retain(|it| it.target != target || it.source != MountSource::Tmpfs);
            self.mount(
                service,
                Spec {
                    kind: Kind::Tmpfs,
                    target,
                    read_only: options.split(',').any(|it| it == "ro"),
                    node,
                    lender: None,
                },
            )?;
        }
        Ok(())
    }

    fn mount(&mut self, service: &mut Service, spec: Spec<'_>) -> Result {
        let (name, target) = (&service.name, &spec.target);
        let source = match spec.kind {
            Kind::Tmpfs | Kind::Bind("/dev/shm") if target == "/dev/shm" => {
                self.warn(format!("Service {name} has its own /dev/shm. Set its size with shm_size."));
                return Ok(());
            }
            Kind::Bind(source @ ("/etc/localtime" | "/etc/timezone")) => {
                self.warn(format!("The host's {source} is not mounted. Set TZ for another time zone than UTC."));
                return Ok(());
            }
            Kind::Bind(source) => return self.bind(name, source, spec),
            Kind::Named(key) => MountSource::Volume(self.named_volume(name, key, &spec)?),
            Kind::Anonymous => MountSource::Scratch,
            Kind::Tmpfs => MountSource::Tmpfs,
        };
        service.mounts.push(Mount { source, target: spec.target, read_only: spec.read_only });
        Ok(())
    }

    /// Reads `x-bocage.keep` and `ship`. A mapping gives each kept path a size.
    pub(crate) fn choices(&mut self) -> Result {
        for key in ["keep", "ship"] {
            for item in self.root.get("x-bocage").map_or(&[][..], |it| it.list(key)) {
                let keeps = key == "keep";
                let entries = match item.map() {
                    Ok(map) if keeps => map.iter().map(|(path, size)| (&path[..], Some(size))).collect(),
                    _ => vec![(item.text()?, None)],
                };
                for (text, size) in entries {
                    let (source, at) = (self.source(text, item).path, size.unwrap_or(item).at.clone());
                    let choices = &mut self.project.pending.choices;
                    if choices.len() == MOUNTS_MAX {
                        return Err(at.error(format!("there are over {MOUNTS_MAX} paths"), "List fewer."));
                    }
                    if choices.iter().any(|it| it.source == source) {
                        return Err(at.error(format!("{text} is listed twice in `keep` and `ship`"), "Remove one."));
                    }
                    let size = size.filter(|it| !it.is_null()).map(Node::string).transpose()?;
                    choices.push(Choice { text: text.into(), source, keeps, size, at, is_used: false });
                }
            }
        }
        Ok(())
    }
}

impl Project {
    fn choice(&mut self, service: &str, target: &str, source: Option<&Path>) -> Option<Choice> {
        let matches = |it: &&mut Choice| source == Some(&it.source) || it.target_in(service) == Some(target.as_ref());
        self.pending.choices.iter_mut().filter(matches).fold(None, |first, it| {
            it.is_used = true;
            first.or_else(|| Some(it.clone()))
        })
    }

    /// An app with volumes has one instance, in its home.
    pub(crate) fn is_scaled(&self) -> bool {
        let setting = |section: &str, key: &str| self.settings.get(section)?.get(key);
        ["min", "max"].iter().any(|key| setting("scale", key).and_then(toml::Value::as_integer) > Some(1))
            || setting("place", "away").and_then(toml::Value::as_array).is_some_and(|it| !it.is_empty())
    }

    fn add_volume(&mut self, name: &str, size: Option<String>, at: &Location) {
        let known = self.volumes.entry(name.into()).or_default();
        if known.is_none() {
            *known = size;
            self.setting_locations.insert(format!("volumes.{name}"), at.clone());
        }
    }

    fn add_mount(&mut self, service: &str, mount: Mount) {
        let service = self.app.services.iter_mut().find(|it| it.name == service);
        service.expect("mounts belong to a translated service").mounts.push(mount);
    }

    pub(crate) fn mount_options(&mut self, service: &str, target: &str) -> &mut MountOptions {
        self.options_of(service).mounts.entry(target.into()).or_default()
    }
}

/// `KIND.PART.PART`, with a hash if that would be invalid or ambiguous. Deployed apps depend on these names.
fn volume_name(kind: &str, path: &Path) -> String {
    let text = path.to_string_lossy();
    let text = text.trim_matches('/');
    let safe = text.replace(|it: char| !it.is_ascii_alphanumeric() && !"/_-".contains(it), "_");
    let name = format!("{kind}.{}", safe.replace('/', "."));
    if safe == text && name.len() <= 63 {
        return name.trim_end_matches('.').into();
    }
    format!("{name:.54}-{:.8}", blake3::hash(text.as_bytes()).to_hex().as_str())
}
