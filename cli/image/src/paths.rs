//! Finds the entries of a layer that a naive unpacker would write outside its root.

use std::collections::{HashMap, HashSet};

use tar::EntryType;

use crate::Error;

/// As in Linux.
const PATH_BYTES_MAX: usize = 4_096;
/// Components visited to resolve one path. This also ends link loops.
const STEPS_MAX: usize = 512;
/// The names and targets of one layer's symbolic links.
const LINK_BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(crate) struct Paths {
    /// Targets, by resolved path.
    links: HashMap<Vec<u8>, Vec<u8>>,
    link_bytes: usize,
    /// Checksums of the paths so far, to save memory. A collision only leaves the error to the runner.
    seen: HashSet<u32>,
}

impl Paths {
    pub(crate) fn add(&mut self, name: &[u8], kind: EntryType, target: &[u8]) -> Result<(), Error> {
        let path = self.resolve(name)?;
        if path.is_empty() && !kind.is_dir() {
            return Err(escapes(name, "replaces the root"));
        }
        let link = match kind {
            EntryType::Symlink => components(target).map(|_| Some(target.to_vec()))?,
            EntryType::Link => {
                // Some builders write absolute targets, but only for files of the same layer.
                let source = self
                    .resolve(target)
                    .ok()
                    .filter(|it| !target.starts_with(b"/") || self.seen.contains(&checksum(it)));
                let source = source.ok_or_else(|| escapes(name, &format!("is a hard link to {}", quoted(target))))?;
                self.links.get(&source).cloned()
            }
            _ => None,
        };
        self.seen.insert(checksum(&path));
        let Some(link) = link else {
            self.links.remove(&path);
            return Ok(());
        };
        self.link_bytes += path.len() + link.len() + 2 * size_of::<Vec<u8>>();
        if self.link_bytes > LINK_BYTES_MAX {
            return Err(Error::too_large(format!("its symbolic links exceed {} MiB", LINK_BYTES_MAX >> 20)));
        }
        self.links.insert(path, link);
        Ok(())
    }

    /// Follows links in all but the last component. A leading slash, as ko and Nix write, means the image's root.
    fn resolve(&self, name: &[u8]) -> Result<Vec<u8>, Error> {
        let mut pending: Vec<_> = components(name)?.rev().collect();
        if pending.iter().any(|part| matches!(*part, b".." | b".wh." | b".wh.." | b".wh...")) {
            return Err(escapes(name, "refers to a parent directory"));
        }
        let through = |link: &[u8]| escapes(name, &format!("is written through a symbolic link to {}", quoted(link)));
        let (mut path, mut parents, mut followed) = (Vec::new(), Vec::new(), &b""[..]);
        for _ in 0..STEPS_MAX {
            let Some(part) = pending.pop() else { return Ok(path) };
            if part == b".." {
                path.truncate(parents.pop().ok_or_else(|| through(followed))?);
                continue;
            }
            let parent = path.len();
            path.push(b'/');
            path.extend_from_slice(part);
            match self.links.get(&path).filter(|_| !pending.is_empty()) {
                Some(link) if link.starts_with(b"/") => return Err(through(link)),
                Some(link) => {
                    followed = link;
                    path.truncate(parent);
                    pending.extend(components(link)?.rev());
                }
                None => parents.push(parent),
            }
        }
        Err(Error::invalid(format!("{} is nested too deeply, or behind a loop of links", quoted(name))))
    }
}

fn checksum(path: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(path);
    crc.sum()
}

pub(crate) fn components(path: &[u8]) -> Result<impl DoubleEndedIterator<Item = &[u8]>, Error> {
    if path.len() > PATH_BYTES_MAX || path.contains(&0) {
        return Err(Error::invalid(format!("the path {} has a NUL or over {PATH_BYTES_MAX} bytes", quoted(path))));
    }
    Ok(path.split(|byte| *byte == b'/').filter(|part| !matches!(*part, b"" | b".")))
}

pub(crate) fn escapes(name: &[u8], how: &str) -> Error {
    let help = "Rebuild the image without this entry. If you did not build it, do not trust it.";
    Error::new("image-unsafe", format!("a path escapes the root: {} {how}", quoted(name)), help)
}

pub(crate) fn quoted(path: &[u8]) -> String {
    format!("{:?}", String::from_utf8_lossy(&path[..path.len().min(200)]))
}
