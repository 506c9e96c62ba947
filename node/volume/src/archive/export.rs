//! Writes a tree as a GNU tar archive. Sockets are left out, as tar itself does.
use std::{
    io::{self, Read, Write},
    ops::Range,
};

use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

use super::{
    TAR_BLOCK_BYTES, padding, pax,
    walk::{Linked, root, walk},
};
use crate::{
    batch::{BLOCK, Inode, Key, Kind, ROOT, Time, ZEROS, table},
    codec::small,
    fs::xattrs::{self, Xattrs, shadow},
    store::{View, extent},
};

/// Data regions of a sparse file. Beyond that, its smallest holes are written as zeros.
const REGIONS_MAX: usize = 1 << 19;

pub(crate) fn export(view: &View, tree: u64, output: impl Write) -> io::Result<()> {
    let mut archive = Archive::new(view, tree, output);
    archive.add(b"./", ROOT, &root(view, tree)?)?;
    walk(view, tree, |path, number, inode| archive.add(path, number, inode).map(|()| true))?;
    archive.output.write_all(&ZEROS[..2 * TAR_BLOCK_BYTES])?;
    archive.output.flush()
}

pub(super) fn read_xattrs(view: &View, tree: u64, number: u64, length: u64) -> io::Result<Xattrs> {
    let mut stored = Archive::new(view, tree, Vec::new());
    stored.contents(Key::new(tree, shadow(number), table::BLOCK), 0..length)?;
    xattrs::parse(&stored.output)
}

struct Archive<'a, W> {
    view: &'a View,
    tree: u64,
    output: W,
    linked: Linked,
}

impl<'a, W: Write> Archive<'a, W> {
    fn new(view: &'a View, tree: u64, output: W) -> Self {
        Self { view, tree, output, linked: Linked::default() }
    }

    fn add(&mut self, path: &[u8], number: u64, inode: &Inode) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(inode.mode.into());
        header.set_uid(inode.uid.into());
        header.set_gid(inode.gid.into());
        header.set_mtime((inode.modified.0 / Time::SECOND).try_into().unwrap_or(0));
        header.set_size(0);
        if let Some(first) = self.linked.first_path(path, number, inode) {
            return self.header(header, EntryType::Link, path, &first);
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
        let (records, mut header) =
            (pax::encode(&read_xattrs(self.view, self.tree, number, length)?), Header::new_ustar());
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
