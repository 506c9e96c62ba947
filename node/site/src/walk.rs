//! Finds the files to publish, without ever leaving the site's directory.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use crate::layout::{RULE_FILES, is_hidden};
use crate::{Error, Result};

/// Links to directories can multiply a small site without forming a loop.
pub(crate) const ENTRIES_MAX: usize = bocage_blob::FILES_MAX;
pub(crate) const DEPTH_MAX: usize = 128;
const NAMES_SHOWN_MAX: usize = 5;

pub(crate) struct Found {
    /// The path in the site.
    pub(crate) path: String,
    /// The path on disk, without links.
    pub(crate) source: PathBuf,
    pub(crate) size: u64,
    pub(crate) modified: Option<SystemTime>,
}

/// In a deterministic order.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) files: Vec<Found>,
    /// Those of [`RULE_FILES`] that exist. They are not among `files`.
    pub(crate) rules: Vec<Found>,
    pub(crate) hidden: Vec<String>,
}

pub(crate) fn walk(dir: &Path, exclude: &[PathBuf]) -> Result<Listing> {
    let root = match dir.canonicalize() {
        Ok(root) if root.is_dir() => root,
        Err(cause) if cause.kind() == io::ErrorKind::PermissionDenied => return Err(Error::io(dir)(cause)),
        _ => return Err(Error::NoDirectory(dir.to_owned())),
    };
    let exclude = exclude.iter().flat_map(|path| [root.join(path), Path::new(".").join(path)]);
    let exclude = exclude.filter_map(|path| resolve_parent(&path)).filter(|path| !root.starts_with(path)).collect();
    let mut walk = Walk { dir, root: &root, exclude, ancestors: Vec::new(), entries: 0, listing: Listing::default() };
    walk.directory(&root, "")?;
    Ok(walk.listing)
}

/// Leaves the last component alone, so that excluding a link excludes the link and not its target.
fn resolve_parent(path: &Path) -> Option<PathBuf> {
    Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?))
}

struct Walk<'a> {
    /// As the user wrote it, for errors.
    dir: &'a Path,
    root: &'a Path,
    exclude: Vec<PathBuf>,
    ancestors: Vec<PathBuf>,
    entries: usize,
    listing: Listing,
}

impl Walk<'_> {
    fn directory(&mut self, source: &Path, prefix: &str) -> Result<()> {
        let shown = self.dir.join(prefix);
        let entries = fs::read_dir(source).map_err(Error::io(&shown))?.take(ENTRIES_MAX + 1);
        let names: io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.file_name())).collect();
        let mut names = names.map_err(Error::io(&shown))?;
        self.entries += names.len();
        if self.entries > ENTRIES_MAX || self.ancestors.len() > DEPTH_MAX {
            return Err(Error::TooLarge(shown));
        }
        names.sort_unstable();
        self.ancestors.push(source.to_owned());
        for name in names {
            let (source, path) = (source.join(&name), format!("{prefix}{}", name.display()));
            if self.is_excluded(&source) {
                continue;
            }
            if is_hidden(&path) {
                self.listing.hidden.push(path);
            } else if name.to_str().is_none() {
                return Err(Error::Name(shown.join(name)));
            } else {
                self.entry(source, path)?;
            }
        }
        self.ancestors.pop();
        Ok(())
    }

    fn entry(&mut self, source: PathBuf, path: String) -> Result<()> {
        let shown = self.dir.join(&path);
        let metadata = fs::symlink_metadata(&source).map_err(Error::io(&shown))?;
        if metadata.is_symlink() {
            self.link(&source, path, shown)
        } else if metadata.is_dir() {
            self.directory(&source, &format!("{path}/"))
        } else if metadata.is_file() {
            let kind = if RULE_FILES.contains(&&*path) { &mut self.listing.rules } else { &mut self.listing.files };
            kind.push(Found { path, source, size: metadata.len(), modified: metadata.modified().ok() });
            Ok(())
        } else {
            Err(Error::Special(shown))
        }
    }

    fn link(&mut self, link: &Path, path: String, shown: PathBuf) -> Result<()> {
        let target = link.canonicalize().map_err(|cause| Error::BrokenLink { path: shown.clone(), cause })?;
        match target.strip_prefix(self.root) {
            Err(_) => Err(Error::EscapingLink { path: shown, target }),
            Ok(inside) if is_hidden(&inside.to_string_lossy()) => Err(Error::HiddenLink { path: shown, target }),
            Ok(_) if self.is_excluded(&target) => Ok(()),
            Ok(_) if self.ancestors.contains(&target) => Err(Error::Loop(shown)),
            Ok(_) => self.entry(target, path),
        }
    }

    fn is_excluded(&self, source: &Path) -> bool {
        self.exclude.iter().any(|excluded| source.starts_with(excluded))
    }
}

/// A warning that names the first few `paths`, if there are any.
pub(crate) fn list<'a>(what: &str, mut paths: impl Iterator<Item = &'a str>) -> Option<String> {
    let shown = paths.by_ref().take(NAMES_SHOWN_MAX).collect::<Vec<_>>().join(", ");
    match paths.count() {
        0 => (!shown.is_empty()).then(|| format!("{what}: {shown}")),
        more => Some(format!("{what}: {shown} and {more} more")),
    }
}
