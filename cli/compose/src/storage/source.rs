//! Where a bind mount's source lies, in terms that are the same on each machine that deploys the project.

use std::path::{Component, Path, PathBuf};

use super::{syntax::has_drive, volume_name};
use crate::{node::Node, translate::Translator};

/// These and everything below them belong to the host.
const SYSTEM_TREES: &str = "proc sys dev run var/run boot bin sbin lib lib64 usr/bin usr/sbin usr/lib usr/src \
    usr/local/bin var/lib/docker/containers var/lib/containerd var/lib/kubelet var/log/journal tmp/.X11-unix";
/// These belong to the host, but a directory below them may be an app's.
const SYSTEM_DIRECTORIES: &str = "etc home root tmp usr var var/lib var/log var/lib/docker var/lib/docker/volumes";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Base {
    /// Relative paths, including those that leave the project's directory.
    Project,
    Home,
    Host,
}

#[derive(Clone)]
pub(super) struct Source {
    /// On this machine. Links are not resolved.
    pub(super) path: PathBuf,
    pub(super) base: Base,
    relative: PathBuf,
}

impl Translator<'_> {
    pub(super) fn source(&self, text: &str, node: &Node) -> Source {
        let (text, project) = (text.replace('\\', "/"), self.variables.directory(self.root));
        let home = self.variables.values.get("HOME").map(Path::new).filter(|it| it.parent().is_some());
        let home = home.unwrap_or("/~".as_ref());
        let path = normal(&match text.strip_prefix('~') {
            Some(rest) => home.join(rest.trim_start_matches('/')),
            None if has_drive(&text) => Path::new("/").join(&text),
            None => self.variables.directory(node).join(&text),
        });
        // A literal path keeps its name wherever the project and the home directory are. `$PWD` and `$HOME` do not.
        let variable = self.variables.path_variable(node.get("source").unwrap_or(node));
        let below = |directory: &Path| path.strip_prefix(directory).ok().map(Path::to_owned);
        let from_home = below(home).filter(|_| text.starts_with('~') || variable == Some("HOME"));
        let from_shell = self.variables.values.get("PWD").filter(|_| variable == Some("PWD"));
        let from_shell = from_shell.and_then(|it| Some(Path::new(it).canonicalize().ok()?.join(below(it.as_ref())?)));
        let (base, relative) = match (from_home, from_shell) {
            (Some(rest), _) => (Base::Home, rest),
            (_, Some(path)) => return Source { base: Base::Project, relative: relative(&path, &project), path },
            _ if text.starts_with(['/', '~']) || has_drive(&text) => (Base::Host, path.iter().skip(1).collect()),
            _ => (Base::Project, relative(&path, &project)),
        };
        Source { path, base, relative }
    }

    /// Whether it is an absolute path that does not lead to the project's own files.
    pub(super) fn is_outside(&self, source: &Source) -> bool {
        let project = self.variables.directory(self.root);
        let is_inside = source.path.canonicalize().as_ref().unwrap_or(&source.path).starts_with(&project);
        source.base != Base::Project && !(is_inside && project.parent().is_some())
    }
}

impl Source {
    pub(super) fn volume(&self, is_file: bool) -> String {
        let kind = match (self.base, is_file) {
            (Base::Project, false) => "dir",
            (Base::Project, true) => "file",
            (Base::Home, false) => "home",
            (Base::Home, true) => "home-file",
            (Base::Host, false) => "host",
            (Base::Host, true) => "host-file",
        };
        volume_name(kind, &self.relative)
    }

    /// Itself, and then its parents.
    pub(super) fn ancestors(&self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self.clone()), |it| {
            it.relative.file_name()?;
            Some(Self { path: it.path.parent()?.into(), base: it.base, relative: it.relative.parent()?.into() })
        })
    }

    /// The directory below this one that a volume is named after, if its name has no hash.
    pub(super) fn child_named(&self, volume: &str) -> Option<Self> {
        let below = volume.strip_prefix(&self.volume(false))?.strip_prefix('.')?.replace('.', "/");
        let has_hash =
            below.rsplit_once('-').is_some_and(|(_, it)| it.len() == 8 && u32::from_str_radix(it, 16).is_ok());
        (!has_hash).then(|| Self { path: self.path.join(&below), base: self.base, relative: self.relative.join(below) })
    }

    pub(super) fn is_system(&self) -> bool {
        let is_listed = SYSTEM_TREES.split(' ').any(|it| self.relative.starts_with(it))
            || SYSTEM_DIRECTORIES.split(' ').any(|it| self.relative == Path::new(it));
        self.relative.as_os_str().is_empty() || (self.base == Base::Host && is_listed)
    }

    /// Places such as `/etc` and `~/.ssh` hold this machine's settings and credentials.
    pub(super) fn is_private(&self) -> bool {
        let is_home = self.path.parent().is_some_and(|it| it == Path::new("/home") || it == Path::new("/Users"));
        is_home || self.path.starts_with("/etc") || self.relative.iter().any(|it| it.to_string_lossy().starts_with('.'))
    }
}

fn normal(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            result.pop();
        } else {
            result.push(part);
        }
    }
    result
}

fn relative(path: &Path, directory: &Path) -> PathBuf {
    let common = path.iter().zip(directory).take_while(|(a, b)| a == b).count();
    directory.iter().skip(common).map(|_| "..".as_ref()).chain(path.iter().skip(common)).collect()
}
