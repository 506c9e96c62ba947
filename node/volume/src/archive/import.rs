//! Unpacks a tar archive into an empty tree. Paths are resolved inside that tree only, and never through a link.
use std::{
    cell::Cell,
    io::{self, BufRead, BufReader, Read},
};

use rustix::io::Errno;
use tar::EntryType;

use super::TAR_BLOCK_BYTES;
use crate::{
    Error, Result,
    batch::{BLOCK_BYTES, Inode, Kind, ROOT, Time, ZEROS},
    codec::{Data, small},
    fs::Fs,
};

/// The headers of one entry, which the `tar` crate holds in memory, or the padding after the last.
const HEADER_BYTES_MAX: u64 = 16 << 20;
const WRITE_BYTES: usize = 128 << 10;
const COMPRESSED: [&[u8]; 5] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh91AY", b"PK\x03\x04"];

/// `root` supplies the owner of the root, and of other directories that the archive does not list.
pub(crate) fn import(fs: Fs, root: &Inode, input: impl Read) -> Result<()> {
    let mut tree = Unpacker { fs, implied: Inode { uid: root.uid, gid: root.gid, ..Inode::directory() } };
    tree.describe(ROOT, root)
        .and_then(|()| tree.unpack(BufReader::new(input)))
        .map_err(|error| explain("the archive", error))
}

fn explain(what: &str, error: io::Error) -> Error {
    let reason = match Errno::from_io_error(&error) {
        Some(Errno::IO) => return Error::Fenced,
        Some(Errno::NOSPC) => "the archive does not fit in the volume\nExtend the volume first.".into(),
        _ => error.to_string(),
    };
    error.downcast().unwrap_or_else(|_| Error::Invalid(format!("cannot import {what}: {reason}")))
}

fn reject<T>(reason: &str) -> io::Result<T> {
    Err(io::Error::other(reason))
}

const TRUNCATED: &str = "it is truncated, or not a tar archive";

/// Fails at the end of the input, which the `tar` crate would accept between entries, and beyond an allowance.
struct Strict<'a, R>(R, &'a Cell<u64>);

impl<R: Read> Read for Strict<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        let Some(allowance) = self.1.get().checked_sub(length as u64) else {
            return reject("an entry's headers are too long");
        };
        self.1.set(allowance);
        if length == 0 && !buffer.is_empty() { reject(TRUNCATED) } else { Ok(length) }
    }
}

struct Unpacker {
    fs: Fs,
    implied: Inode,
}

impl Unpacker {
    fn unpack(&mut self, mut input: impl BufRead) -> io::Result<()> {
        let start = input.fill_buf()?;
        if COMPRESSED.iter().any(|magic| start.starts_with(magic)) {
            return reject("it is compressed\nDecompress it to a plain tar archive first.");
        }
        let allowance = Cell::new(HEADER_BYTES_MAX);
        for entry in tar::Archive::new(Strict(&mut input, &allowance)).entries()? {
            // The crate's message quotes the header's raw bytes.
            let mut entry =
                entry.map_err(|error| io::Error::other(error.to_string().replace(char::is_control, "?")))?;
            let path = entry.path_bytes().into_owned();
            allowance.set(u64::MAX);
            let shown = || format!("{:?}", String::from_utf8_lossy(&path[..path.len().min(256)]));
            self.add(&path, &mut entry).map_err(|error| explain(&shown(), error))?;
            allowance.set(HEADER_BYTES_MAX);
        }
        // The crate stops at the first block of zeros, even if damage put it there.
        let mut rest = Vec::new();
        match input.take(HEADER_BYTES_MAX).read_to_end(&mut rest)? {
            ..TAR_BLOCK_BYTES => reject(TRUNCATED),
            length if length as u64 == HEADER_BYTES_MAX || !rest.chunks(BLOCK_BYTES).all(is_zero) => {
                reject("there is data after its end")
            }
            _ => Ok(self.fs.mark_seeded()?),
        }
    }

    fn add(&mut self, path: &[u8], entry: &mut tar::Entry<impl Read>) -> io::Result<()> {
        let Some(inode) = read_inode(entry, path)? else { return Ok(()) };
        let Some(name) = self.resolve(path)? else {
            return if inode.kind == Kind::Directory {
                self.describe(ROOT, &inode)
            } else {
                reject("the root must be a directory")
            };
        };
        let linked = entry
            .header()
            .entry_type()
            .is_hard_link()
            .then(|| self.link_target(&entry.link_name_bytes().unwrap_or_default()))
            .transpose()?;
        let parent = self.fs.inode(name.0)?;
        // As with tar, a later entry replaces an earlier one.
        match self.fs.find(name)? {
            Some(old) if old.kind == Kind::Directory && inode.kind == Kind::Directory => {
                return self.describe(old.inode, &inode);
            }
            Some(old) if Some(old.inode) == linked => return Ok(()),
            Some(old) => drop(self.fs.remove(name, old.kind == Kind::Directory)?),
            None => {}
        }
        if let Some(number) = linked {
            self.fs.link(number, name)?;
        } else {
            let (number, _) = self.fs.create(name, inode.clone())?;
            if inode.kind == Kind::File {
                self.fill(number, entry)?;
            }
            self.describe(number, &inode)?;
        }
        self.describe(name.0, &parent)
    }

    fn link_target(&mut self, path: &[u8]) -> io::Result<u64> {
        let found = self.resolve(path)?.map(|name| self.fs.find(name)).transpose()?.flatten();
        found.map_or_else(
            || reject("it is a hard link to a file that the archive does not contain"),
            |entry| Ok(entry.inode),
        )
    }

    /// The directory and last name of a path, or `None` for the root. Creates missing directories.
    fn resolve<'a>(&mut self, path: &'a [u8]) -> io::Result<Option<(u64, &'a [u8])>> {
        let mut names = path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."));
        if path.starts_with(b"/") || names.clone().any(|name| name == b"..") {
            return reject("the path leads outside the volume\nCreate the archive with `tar -C DIRECTORY -cf FILE .`");
        }
        let (last, mut directory) = (names.next_back(), ROOT);
        for name in names {
            directory = match self.fs.find((directory, name))? {
                Some(entry) if entry.kind == Kind::Directory => entry.inode,
                Some(_) => return reject("the path leads through a link or a file"),
                None => self.fs.create((directory, name), self.implied.clone())?.0,
            };
        }
        Ok(last.map(|name| (directory, name)))
    }

    fn fill(&mut self, number: u64, entry: &mut tar::Entry<impl Read>) -> io::Result<()> {
        let (size, is_sparse) = (entry.size(), entry.header().entry_type().is_gnu_sparse());
        if is_sparse {
            self.fs.set_attributes(number, Some(size), |_| ())?;
        }
        let step = if is_sparse { BLOCK_BYTES } else { WRITE_BYTES };
        let mut buffer = vec![0; small(size.min(step as u64))];
        for offset in (0..size).step_by(step) {
            let piece = &mut buffer[..small((size - offset).min(step as u64))];
            entry.read_exact(piece)?;
            if !is_sparse || !is_zero(piece) {
                self.fs.write(number, offset, piece)?;
            }
        }
        Ok(())
    }

    fn describe(&mut self, number: u64, like: &Inode) -> io::Result<()> {
        self.fs.set_attributes(number, None, |inode| {
            (inode.mode, inode.uid, inode.gid, inode.modified) = (like.mode, like.uid, like.gid, like.modified);
        })?;
        Ok(())
    }
}

fn is_zero(block: &[u8]) -> bool {
    ZEROS.starts_with(block)
}

/// `None` for an entry that describes the archive instead of a file.
fn read_inode(entry: &mut tar::Entry<impl Read>, path: &[u8]) -> io::Result<Option<Inode>> {
    let kind = match entry.header().entry_type() {
        EntryType::Regular if path.ends_with(b"/") => Kind::Directory,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse | EntryType::Link => Kind::File,
        EntryType::Directory => Kind::Directory,
        EntryType::Symlink => Kind::Symlink,
        EntryType::Fifo => Kind::Fifo,
        EntryType::XGlobalHeader => return Ok(None),
        EntryType::Char | EntryType::Block => {
            return reject("a volume cannot hold devices\nLeave it out with `tar --exclude`.");
        }
        _ => return reject("its type is not supported\nCreate a full, single-volume archive."),
    };
    if entry
        .pax_extensions()?
        .into_iter()
        .flatten()
        .flatten()
        .any(|field| field.key_bytes().starts_with(b"GNU.sparse."))
    {
        return reject("sparse files in the pax format are not supported\nCreate the archive with `tar --format=gnu`.");
    }
    let header = entry.header();
    // Some programs leave the owner blank.
    let id = |id: io::Result<u64>| u32::try_from(id.unwrap_or(0)).or_else(|_| reject("its owner is out of range"));
    let mut inode = Inode::new(kind, header.mode()?, id(header.uid())?, id(header.gid())?);
    inode.modified = Time(header.mtime()?.cast_signed().saturating_mul(Time::SECOND));
    if kind == Kind::Symlink {
        let target = entry.link_name_bytes().filter(|target| !target.is_empty() && !target.contains(&0));
        inode.target =
            target.map_or_else(|| reject("the link has no valid target"), |target| Ok(Data::copy(&target)))?;
    }
    Ok(Some(inode))
}
