//! Visits the files of a tree by their paths.
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use crate::{
    batch::{Entry, Inode, Key, Kind, ROOT, table},
    codec::corrupt,
    store::View,
};

/// Memory for the paths of files with several links. Further ones are written as copies.
const LINKED_BYTES_MAX: usize = 128 << 20;
/// Sixteen times the longest path that a system call accepts.
const NESTED_BYTES_MAX: usize = 64 << 10;

/// Depth first, without the root. A directory's path ends in a slash, and `visit` returns whether to enter it.
pub(super) fn walk(
    view: &View,
    tree: u64,
    mut visit: impl FnMut(&[u8], u64, &Inode) -> io::Result<bool>,
) -> io::Result<()> {
    let mut path = Vec::new();
    // The open directories: the next entry to look at, and the length of the directory's path.
    let mut stack = vec![(Key::new(tree, ROOT, table::ENTRY), path.len())];
    let mut directories = BTreeSet::new();
    while let Some((next, length)) = stack.pop() {
        let mut page = view.rows.scan(next..next.at(u64::MAX), 1)?;
        let first = page.rows.pop_first();
        let rest = first.as_ref().map_or(page.range.end, |(key, _)| key.at(key.index + 1));
        if rest.index < u64::MAX {
            stack.push((rest, length));
        }
        let Some((_, row)) = first else { continue };
        let entry = Entry::parse(&row).ok_or_else(malformed)?;
        let inode = read_inode(view, tree, entry.inode)?.ok_or_else(malformed)?;
        path.truncate(length);
        path.extend_from_slice(&entry.name.0);
        if path.len() > NESTED_BYTES_MAX {
            return Err(io::Error::other(format!("the volume has a path of more than {NESTED_BYTES_MAX} bytes")));
        }
        if inode.kind == Kind::Directory {
            if !directories.insert(entry.inode) {
                return Err(malformed());
            }
            path.push(b'/');
        }
        if visit(&path, entry.inode, &inode)? && inode.kind == Kind::Directory {
            stack.push((Key::new(tree, entry.inode, table::ENTRY), path.len()));
        }
    }
    Ok(())
}

/// A volume that has never been mounted has no stored root.
pub(crate) fn root(view: &View, tree: u64) -> io::Result<Inode> {
    Ok(read_inode(view, tree, ROOT)?.unwrap_or_else(Inode::directory))
}

fn read_inode(view: &View, tree: u64, number: u64) -> io::Result<Option<Inode>> {
    Ok(view.rows.get(Key::new(tree, number, table::INODE))?.as_ref().and_then(Inode::parse))
}

fn malformed() -> io::Error {
    corrupt("the volume's directory tree is malformed\nRestore a snapshot.")
}

/// The first path of each inode that has several.
#[derive(Default)]
pub(super) struct Linked {
    paths: BTreeMap<u64, Vec<u8>>,
    bytes: usize,
}

impl Linked {
    /// `None` if `path` is the first.
    pub(super) fn first_path(&mut self, path: &[u8], number: u64, inode: &Inode) -> Option<Vec<u8>> {
        if let Some(first) = self.paths.get(&number) {
            return Some(first.clone());
        }
        if inode.links > 1 && !matches!(inode.kind, Kind::Directory | Kind::Socket) && self.bytes < LINKED_BYTES_MAX {
            self.bytes += path.len() + 64;
            self.paths.insert(number, path.to_vec());
        }
        None
    }
}
