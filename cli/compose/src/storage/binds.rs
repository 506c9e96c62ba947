//! Bind mounts. One with data becomes a volume that is seeded once, and any other ships with each release.

use std::path::{Path, PathBuf};

use bocage_image::SEED_FILE;
use bocage_workload::{Mount, MountSource};

use super::{
    Choice,
    contents::{self, Contents},
    nested::Root,
    source::Source,
    syntax::Spec,
};
use crate::{Content, Shipped, error::Result, keys, node::Node, translate::Translator};

/// A bind mount's source, as in Linux.
const PATH_BYTES_MAX: usize = 4_096;

pub(crate) struct Bind {
    pub(super) service: String,
    /// The source as written.
    text: String,
    pub(super) source: Source,
    pub(super) target: String,
    pub(super) read_only: bool,
    choice: Option<Choice>,
    pub(super) node: Node,
}

impl Bind {
    fn mount(&self, source: MountSource) -> Mount {
        Mount { source, target: self.target.clone(), read_only: self.read_only }
    }

    fn is_within(&self, other: &Self) -> bool {
        self.source.path.starts_with(&other.source.path)
    }

    fn is_chosen(&self, keeps: bool) -> bool {
        self.choice.as_ref().is_some_and(|it| it.keeps == keeps)
    }
}

impl Translator<'_> {
    /// Only records the mount, because other services' mounts of the same path affect it.
    pub(super) fn bind(&mut self, service: &str, text: &str, spec: Spec<'_>) -> Result {
        let Spec { target, read_only, node, lender, .. } = spec;
        if text.len() > PATH_BYTES_MAX {
            return Err(node.error(format!("the path exceeds {PATH_BYTES_MAX} bytes"), "Shorten it."));
        }
        let source = self.source(text, node);
        let path = &source.path;
        let choice = self.project.choice(lender.as_deref().unwrap_or(service), &target, Some(path));
        let is_special =
            path.extension().is_some_and(|it| it == "sock") || (path.exists() && !path.is_file() && !path.is_dir());
        let is_setting = read_only && path.starts_with("/etc") && choice.is_none();
        if is_special || (self.is_outside(&source) && (source.is_system() || is_setting)) {
            return Err(keys::host_access(&format!("in `volumes`, mounting {text}"), node));
        }
        let (service, text, node) = (service.into(), text.into(), node.clone());
        self.binds.push(Bind { service, text, source, target, read_only, choice, node });
        Ok(())
    }

    pub(crate) fn settle_binds(&mut self) {
        let mut binds = std::mem::take(&mut self.binds);
        // Parents come first.
        binds.sort_by(|a, b| a.source.path.cmp(&b.source.path));
        let kept: Vec<_> = binds.iter().filter(|it| self.holds_data(it, &binds)).collect();
        let volumes: Vec<_> = binds.iter().map(|it| (it, self.volume_of(it, &kept))).collect();
        let others: Vec<_> = volumes.iter().filter(|it| it.1.is_none()).map(|it| it.0).collect();
        let roots: Vec<_> = volumes
            .into_iter()
            .filter_map(|(bind, root)| root.map(|(source, is_file)| (bind, Root { source, is_file })))
            .collect();
        for (bind, root) in &roots {
            self.attempt(|it| it.keep(bind, &root.source, root.is_file));
        }
        let mut shipped = Vec::new();
        for &bind in &others {
            if bind.source.path.exists() {
                self.attempt(|it| it.check_upload(bind).map(|()| shipped.push(bind)));
            } else if roots.iter().any(|it| it.0.is_within(bind)) {
                // The runtime must be able to create its children's mount points.
                self.project.add_mount(&bind.service, Mount { read_only: false, ..bind.mount(MountSource::Tmpfs) });
            } else {
                self.attempt(|it| it.mount_nothing(bind));
            }
        }
        for bind in &shipped {
            self.ship(bind, &shipped);
            self.warn_of_frozen_copy(bind, &roots);
        }
        for (bind, is_kept) in others.iter().map(|it| (*it, false)).chain(roots.iter().map(|it| (it.0, true))) {
            self.mount_children(bind, is_kept, &roots);
        }
    }

    /// In Docker, a file of a directory that a service writes to shows those writes.
    fn warn_of_frozen_copy(&mut self, bind: &Bind, roots: &[(&Bind, Root)]) {
        let writer = roots.iter().map(|it| it.0).find(|it| !it.read_only && bind.is_within(it));
        if let (Some(writer), None) = (writer, &bind.choice) {
            let Bind { service, text, .. } = bind;
            self.warn(format!(
                "Service {service} gets a copy of {text} with each deploy, and does not see what {} writes to it in \
                 {}. To share the file, list {text} in x-bocage.keep. To confirm the copy, list it in x-bocage.ship.",
                writer.service, writer.text
            ));
        }
    }

    fn holds_data(&self, bind: &Bind, all: &[Bind]) -> bool {
        let (path, is_outside) = (&bind.source.path, self.is_outside(&bind.source));
        if let Some(choice) = &bind.choice {
            return choice.keeps;
        }
        if bind.read_only {
            // A library that is not on this machine can then be imported.
            return is_outside && !path.exists();
        }
        let is_separate = |below: &Path| below != path && all.iter().any(|it| !it.read_only && it.source.path == below);
        let was_shipped = self.project.previous.may_ship(&bind.service, &bind.target);
        match contents::of(path, bind.text.as_ref(), bind.target.as_ref(), is_separate) {
            _ if is_outside && !path.is_file() => true,
            Contents::Nothing => true,
            Contents::Data => !(was_shipped && self.project.is_scaled()),
            Contents::ProbablyData => !was_shipped && !self.project.is_scaled(),
            Contents::Other => false,
        }
    }

    /// The path whose volume holds this mount, and whether that is a single file. The app's volumes come first.
    fn volume_of(&self, bind: &Bind, kept: &[&Bind]) -> Option<(Source, bool)> {
        let exists = |source: &Source, is_file| self.project.previous.volumes.contains(&source.volume(is_file));
        let path = &bind.source.path;
        if bind.is_chosen(false) {
            return None;
        }
        if exists(&bind.source, true) {
            return Some((bind.source.clone(), true));
        }
        // Configuration that lies among the data still follows each deploy.
        if bind.read_only && path.is_file() && kept.iter().all(|it| it.source.path != *path) {
            return None;
        }
        let new = || kept.iter().find(|it| bind.is_within(it)).map(|it| (it.source.clone(), it.source.path.is_file()));
        bind.source.ancestors().find(|it| exists(it, false)).map(|it| (it, false)).or_else(new)
    }

    fn keep(&mut self, bind: &Bind, root: &Source, is_file: bool) -> Result {
        let (name, Bind { service, text, target, node, .. }) = (root.volume(is_file), bind);
        if self.project.is_scaled() {
            let help = format!("Remove `scale` and `away`. If its writes may be lost, list {text} in x-bocage.ship.");
            return Err(node.error(format!("{text} needs a volume, and an app with volumes has one instance"), help));
        }
        let is_new = !self.project.previous.volumes.contains(&name);
        if is_new {
            self.check_missing(bind)?;
        }

        let mut size = bind.choice.as_ref().and_then(|it| it.size.clone());
        if self.project.options.no_copy.insert(name.clone()) {
            let real = |it: &Path| {
                Some(it.canonicalize().ok()?.join(root.path.strip_prefix(it).ok()?).components().collect::<PathBuf>())
            };
            self.project.withheld.extend(root.path.ancestors().find_map(real));
            size = size.or(self.seed(bind, &root.path, &name, is_new)?);
        }
        if is_file && contents::is_database(&root.path) && !root.path.ends_with("acme.json") {
            self.warn(format!(
                "Only the file {target} is kept. A failover loses a database's journal beside it, so mount its directory."
            ));
        }
        self.project.add_volume(&name, size, bind.choice.as_ref().map_or(&node.at, |it| &it.at));
        self.project.add_mount(service, bind.mount(MountSource::Volume(name)));
        if let Some(below) = if is_file { Some(SEED_FILE.into()) } else { subpath(bind, root) } {
            self.project.mount_options(service, target).subpath = Some(below);
        }
        Ok(())
    }

    /// Returns a size that leaves the data room to double.
    fn seed(&mut self, bind: &Bind, path: &Path, name: &str, is_new: bool) -> Result<Option<String>> {
        let (text, previous) = (&bind.text, &self.project.previous);
        let (app, or_ship) = (
            &self.project.name,
            if bind.choice.is_none() { " If each deploy should replace it, list it in x-bocage.ship." } else { "" },
        );
        let note = match (contents::is_empty(path), previous.is_seeded(name)) {
            (true, _) if is_new => format!("{text} is kept in the new, empty volume {name}."),
            (true, _) => return Ok(None),
            (false, true) => {
                format!(
                    "{text} is not uploaded, because the app keeps its own copy. To replace that once, run \
                 `bocage volumes import {app} {name}`.{or_ship}"
                )
            }
            (false, false) => {
                self.check_upload(bind)?;
                let note = if is_new {
                    format!("is copied once into the volume {name}.{or_ship}")
                } else {
                    format!(
                        "fills the volume {name} only if no earlier deploy did. To replace its contents with this copy, \
                         run `bocage volumes empty {app} {name}` next."
                    )
                };
                if path.join("postmaster.pid").exists() {
                    self.warn(format!(
                        "PostgreSQL may be running in {text}. Stop it first, or its copy may be corrupt."
                    ));
                }
                let mib = contents::size_bytes(path).div_ceil(1 << 20);
                self.project.seeds.insert(name.into(), path.into());
                self.project.notes.push(format!("{text} ({mib} MiB) {note}"));
                return Ok(Some(format!("{} GiB", mib.div_ceil(512).max(1))));
            }
        };
        self.project.notes.push(note);
        Ok(None)
    }

    /// A file from elsewhere must not send this machine's credentials to other operators.
    fn check_upload(&self, bind: &Bind) -> Result {
        if self.is_outside(&bind.source) && bind.source.is_private() && bind.choice.is_none() {
            let message = format!("mounting {} would upload files that may be private to this machine", bind.text);
            return Err(bind.node.error(message, "To confirm, list the path in x-bocage.keep or x-bocage.ship."));
        }
        Ok(())
    }

    /// Docker would create a directory, on which a program that expects a file then fails.
    fn check_missing(&self, Bind { service, source, text, target, node, choice, .. }: &Bind) -> Result {
        if choice.is_none() && self.project.previous.ships(service, target) && contents::is_empty(&source.path) {
            let help = "Restore or build its files. To make it an empty volume, list it in x-bocage.keep.";
            return Err(
                node.error(format!("{text} is missing or empty, but the running release ships its files"), help)
            );
        }
        let must_exist =
            node.get("bind").and_then(|it| it.get("create_host_path")).is_some_and(|it| it.boolean() == Ok(false));
        if !source.path.exists() && (must_exist || contents::is_named_as_file(target.as_ref())) {
            return Err(node.error(format!("{text} does not exist"), "Create it, or correct the path."));
        }
        Ok(())
    }

    fn mount_nothing(&mut self, bind: &Bind) -> Result {
        self.check_missing(bind)?;
        self.warn(format!("{} does not exist, so nothing ships to {}.", bind.text, bind.target));
        self.project.add_mount(
            &bind.service,
            bind.mount(if bind.read_only { MountSource::Tmpfs } else { MountSource::Scratch }),
        );
        self.project.pending.discarded.insert((bind.service.clone(), bind.target.clone()));
        Ok(())
    }

    fn ship(&mut self, bind: &Bind, shipped: &[&Bind]) {
        let Bind { service, text, target, read_only, source, .. } = bind;
        let is_lossy = !read_only && !bind.is_chosen(false);
        let is_separate = |path: &Path| self.project.withheld.iter().any(|it| it == path);
        if let Some(found) = is_lossy.then(|| contents::find_database(&source.path, is_separate)).flatten() {
            self.warn(format!(
                "{} looks like a database, but it ships with {text}, so writes to it are not kept. \
                 Give its directory a mount of its own.",
                found.display()
            ));
        } else if is_lossy {
            self.warn(format!(
                "{text} ships with the release, and writes to {target} are not kept. \
                 Add `:ro`, or list {text} in x-bocage.keep."
            ));
        } else if self.is_outside(source) && bind.choice.is_none() {
            self.warn(format!("{text} is outside the project, and ships with the release."));
        }
        if let Ok(file) = source.path.join(".env").canonicalize()
            && file.is_file()
        {
            let content = crate::text::read(&file, &bind.node.at)
                .and_then(|it| crate::text::decode(&it, &file))
                .unwrap_or_default();
            if let Some((name, _)) = self.variables.secrets.iter().find(|it| it.1.is_some() && content.contains(it.0)) {
                self.warn(format!(
                    "The .env in {text} ships empty, because it has the secret {name}. Use `env_file` for it."
                ));
                self.project.withheld.push(file);
            } else {
                self.warn(format!("{text} contains .env, which ships with the release unencrypted."));
            }
        }
        // Nested mounts need a newer node, which an older app may not have.
        let real = |it: &Bind| it.source.path.canonicalize().unwrap_or_else(|_| it.source.path.clone());
        let is_part = |part: &Bind, whole: &Bind| match subpath(part, &whole.source) {
            Some(below) => {
                !self.project.previous.is_legacy && real(part) == real(whole).join(&below) && !below.contains(".git")
            }
            None => part.is_within(whole),
        };
        let top = shipped.iter().position(|it| is_part(bind, it)).expect("a mount is part of itself");
        let group = || shipped.iter().filter(|it| is_part(it, shipped[top]));
        let is_shared = group().count() > 1 && group().any(|it| !it.read_only);
        if is_shared {
            let options = self.project.mount_options(service, target);
            (options.share, options.subpath) = (Some(top.to_string()), subpath(bind, &shipped[top].source));
        }
        let source = Content::Path(real(if is_shared { shipped[top] } else { bind }));
        self.project.files.push(Shipped {
            service: service.clone(),
            target: target.clone(),
            read_only: *read_only,
            source,
        });
    }
}

fn subpath(bind: &Bind, root: &Source) -> Option<String> {
    Some(bind.source.path.strip_prefix(&root.path).ok()?.to_string_lossy().into_owned()).filter(|it| !it.is_empty())
}
