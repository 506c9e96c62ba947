//! Writes a tree as a GNU tar archive. Sockets are left out, as tar itself does.
use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read, Write},
    ops::Range,
};

use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use super::{TAR_BLOCK_BYTES, padding, pax};
use crate::{
    batch::{BLOCK, Entry, Inode, Key, Kind, ROOT, Time, ZEROS, table},
    codec::{corrupt, decode, small},
    fs::xattrs::shadow,
    store::{View, extent},
};

/// Data regions of a sparse file. Beyond that, its smallest holes are written as zeros.
const REGIONS_MAX: usize = 1 << 19;
/// Memory for the paths of files with several links. Further ones are written as copies.
const LINKED_BYTES_MAX: usize = 128 << 20;
/// Sixteen times the longest path that a system call accepts.
const NESTED_BYTES_MAX: usize = 64 << 10;

pub(crate) fn export(view: &View, tree: u64, output: impl Write) -> io::Result<()> {
    let mut archive = Archive::new(view, tree, output);
    let mut path = b"./".to_vec();
    archive.add(&path, ROOT, &root(view, tree)?)?;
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
            stack.push((Key::new(tree, entry.inode, table::ENTRY), path.len()));
        }
        archive.add(&path[2..], entry.inode, &inode)?;
    }
    archive.output.write_all(&ZEROS[..2 * TAR_BLOCK_BYTES])?;
    archive.output.flush()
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

struct Archive<'a, W> {
    view: &'a View,
    tree: u64,
    output: W,
    /// The first path of each inode that has several.
    linked: BTreeMap<u64, Vec<u8>>,
    linked_bytes: usize,
}

impl<'a, W: Write> Archive<'a, W> {
    fn new(view: &'a View, tree: u64, output: W) -> Self {
        Self { view, tree, output, linked: BTreeMap::new(), linked_bytes: 0 }
    }

    fn add(&mut self, path: &[u8], number: u64, inode: &Inode) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(inode.mode.into());
        header.set_uid(inode.uid.into());
        header.set_gid(inode.gid.into());
        header.set_mtime((inode.modified.0 / Time::SECOND).try_into().unwrap_or(0));
        header.set_size(0);
        if let Some(first) = self.linked.get(&number).cloned() {
            return self.header(header, EntryType::Link, path, &first);
        }
        if inode.links > 1
            && !matches!(inode.kind, Kind::Directory | Kind::Socket)
            && self.linked_bytes < LINKED_BYTES_MAX
        {
            self.linked_bytes += path.len() + 64;
            self.linked.insert(number, path.to_vec());
        }
        if let Some(length) = inode.xattr_bytes {
            self.xattrs(number, length)?;
        }
        match inode.kind {
            Kind::File => self.file(header, path, Key::new(self.tree, number, table::BLOCK), inode.size),
            Kind::Directory => self.header(header, EntryType::Directory, path, &[]),
            Kind::Symlink => self.header(header, EntryType::Symlink, path, &inode.target.0),
            Kind::Fifo => self.header(header, EntryType::Fifo, path, &[]),
            Kind::Socket => Ok(()),
        }
    }

    /// Stores names byte for byte. `tar::Builder` would normalise the targets of links.
    fn header(&mut self, mut header: Header, kind: EntryType, path: &[u8], target: &[u8]) -> io::Result<()> {
        let fields = header.as_old_mut();
        for (field, name, long) in
            [(&mut fields.name, path, EntryType::GNULongName), (&mut fields.linkname, target, EntryType::GNULongLink)]
        {
            let length = name.len().min(field.len());
            field[..length].copy_from_slice(&name[..length]);
            if length < name.len() {
                let (mut extension, size) = (Header::new_gnu(), name.len() as u64 + 1);
                extension.set_size(size);
                self.header(extension, long, b"././@LongLink", &[])?;
                self.output.write_all(name)?;
                self.zeros(1 + padding(size))?;
            }
        }
        header.set_entry_type(kind);
        header.set_cksum();
        self.output.write_all(header.as_bytes())
    }

    fn file(&mut self, mut header: Header, path: &[u8], file: Key, size: u64) -> io::Result<()> {
        let mut regions = self.regions(file, size)?;
        let stored = regions.iter().map(|region| region.end - region.start).sum();
        header.set_size(stored);
        if stored == size {
            self.header(header, EntryType::Regular, path, &[])?;
        } else {
            if regions.last().is_none_or(|last| last.end < size) {
                regions.push(size..size);
            }
            let gnu = header.as_gnu_mut().expect("the header is a GNU one");
            let mut rest = describe(&mut gnu.sparse, &regions);
            gnu.set_real_size(size);
            gnu.set_is_extended(!rest.is_empty());
            self.header(header, EntryType::GNUSparse, path, &[])?;
            while !rest.is_empty() {
                let mut extension = GnuExtSparseHeader::new();
                rest = describe(&mut extension.sparse, rest);
                extension.set_is_extended(!rest.is_empty());
                self.output.write_all(extension.as_bytes())?;
            }
        }
        regions.into_iter().filter(|region| !region.is_empty()).try_for_each(|region| self.contents(file, region))?;
        self.zeros(padding(stored))
    }

    fn regions(&self, file: Key, size: u64) -> io::Result<Vec<Range<u64>>> {
        let (mut regions, blocks) = (Regions::default(), size.div_ceil(BLOCK));
        self.view.rows.each(extent::keys_of(file, blocks), |key, row| {
            for (block, _) in extent::pointers(key, &row, 0..blocks) {
                regions.add(block.index * BLOCK..size.min((block.index + 1) * BLOCK));
            }
            Ok(())
        })?;
        Ok(regions.all)
    }

    /// A pax header for the entry that follows.
    fn xattrs(&mut self, number: u64, length: u64) -> io::Result<()> {
        let mut stored = Archive::new(self.view, self.tree, Vec::new());
        stored.contents(Key::new(self.tree, shadow(number), table::BLOCK), 0..length)?;
        let (records, mut header) = (pax::encode(&decode(&stored.output)?), Header::new_ustar());
        header.set_size(records.len() as u64);
        self.header(header, EntryType::XHeader, b"././@PaxHeader", &[])?;
        self.output.write_all(&records)?;
        self.zeros(padding(records.len() as u64))
    }

    fn contents(&mut self, file: Key, region: Range<u64>) -> io::Result<()> {
        let (view, blocks, mut written) = (self.view, region.start / BLOCK..region.end.div_ceil(BLOCK), region.start);
        view.rows.each(extent::keys_of(file.at(blocks.start), blocks.end), |key, row| {
            for (block, data) in view.store.load(extent::pointers(key, &row, blocks.clone()).collect())? {
                let start = block.index * BLOCK;
                self.zeros(start - written)?;
                written = region.end.min(start + data.0.len() as u64);
                self.output.write_all(&data.0[..small(written - start)])?;
            }
            Ok(())
        })?;
        self.zeros(region.end - written)
    }

    fn zeros(&mut self, mut count: u64) -> io::Result<()> {
        while count > 0 {
            count -= io::copy(&mut ZEROS.as_slice().take(count), &mut self.output)?;
        }
        Ok(())
    }
}

#[derive(Default)]
struct Regions {
    all: Vec<Range<u64>>,
    /// Holes up to this length count as data.
    bridged: u64,
}

impl Regions {
    fn add(&mut self, region: Range<u64>) {
        match self.all.last_mut() {
            Some(last) if region.start - last.end <= self.bridged => last.end = region.end,
            _ => self.all.push(region),
        }
        while self.all.len() > REGIONS_MAX {
            self.bridged = BLOCK.max(2 * self.bridged);
            self.all
                .dedup_by(|next, last| (next.start - last.end <= self.bridged).then(|| last.end = next.end).is_some());
        }
    }
}

/// Returns the regions that did not fit.
fn describe<'a>(fields: &mut [GnuSparseHeader], regions: &'a [Range<u64>]) -> &'a [Range<u64>] {
    for (field, region) in fields.iter_mut().zip(regions) {
        field.set_offset(region.start);
        field.set_length(region.end - region.start);
    }
    &regions[fields.len().min(regions.len())..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_hole_is_kept_after_too_many_small_ones() {
        let (mut regions, last) = (Regions::default(), 2 * REGIONS_MAX as u64);
        for block in (0..=last).step_by(2).chain([1 << 30]) {
            regions.add(block * BLOCK..(block + 1) * BLOCK);
        }
        assert_eq!(regions.all, [0..(last + 1) * BLOCK, BLOCK << 30..(BLOCK << 30) + BLOCK]);
    }
}
