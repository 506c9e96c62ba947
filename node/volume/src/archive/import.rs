//! Unpacks a tar archive into an empty tree. Paths are resolved inside that tree only, and never through a link.
use std::io::{self, BufRead, BufReader, Read};

use rustix::io::Errno;
use tar::EntryType;

use super::{
    reader::{Member, Reader},
    reject,
};
use crate::{
    Error, Result,
    batch::{BLOCK, Inode, Kind, ROOT, Time, ZEROS},
    codec::{Data, small},
    fs::Fs,
};

const WRITE_BYTES: u64 = 128 << 10;
/// The highest user or group id in a container. Even its root cannot read, change or delete a file of a higher one.
const OWNER_MAX: u32 = 65_535;
/// Replaces a higher id, as in an image's layers. Rejecting one would make a backup that has it useless.
const NOBODY: u32 = 65_534;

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
        // The `tar` crate's messages quote a header's raw bytes.
        _ => error.to_string().replace(|it: char| it.is_control() && it != '\n', "?"),
    };
    error.downcast().unwrap_or_else(|_| Error::Invalid(format!("cannot import {what}: {reason}")))
}

struct Unpacker {
    fs: Fs,
    implied: Inode,
}

impl Unpacker {
    fn unpack(&mut self, input: impl BufRead) -> io::Result<()> {
        let mut reader = Reader::new(input)?;
        while let Some(member) = reader.next_member()? {
            let shown = || format!("{:?}", String::from_utf8_lossy(&member.path[..member.path.len().min(256)]));
            self.add(&member, &mut reader).map_err(|error| explain(&shown(), error))?;
        }
        Ok(self.fs.mark_seeded()?)
    }

    fn add(&mut self, member: &Member, reader: &mut Reader<impl BufRead>) -> io::Result<()> {
        let inode = read_inode(member)?;
        let Some(name) = self.resolve(&member.path)? else {
            return if inode.kind == Kind::Directory {
                self.finish(ROOT, &inode, member)
            } else {
                reject("the root must be a directory")
            };
        };
        let linked = member.header.entry_type().is_hard_link().then(|| self.link_target(&member.target)).transpose()?;
        let parent = self.fs.inode(name.0)?;
        // As with tar, a later entry replaces an earlier one.
        match self.fs.find(name)? {
            Some(old) if old.kind == Kind::Directory && inode.kind == Kind::Directory => {
                return self.finish(old.inode, &inode, member);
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
                self.fill(number, member, reader)?;
            }
            self.finish(number, &inode, member)?;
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

    fn fill(&mut self, number: u64, member: &Member, reader: &mut Reader<impl BufRead>) -> io::Result<()> {
        if member.is_sparse {
            self.fs.set_attributes(number, Some(member.size), |_| ())?;
        }
        let step = if member.is_sparse { BLOCK } else { WRITE_BYTES };
        let mut buffer = vec![0; small(member.size.min(step))];
        for mut region in member.regions.iter().cloned() {
            while !region.is_empty() {
                let length = (region.end - region.start).min(step - region.start % step);
                let piece = &mut buffer[..small(length)];
                reader.read(piece)?;
                if !member.is_sparse || !ZEROS.starts_with(piece) {
                    self.fs.write(number, region.start, piece)?;
                }
                region.start += length;
            }
        }
        Ok(())
    }

    fn finish(&mut self, number: u64, like: &Inode, member: &Member) -> io::Result<()> {
        let xattrs = member.records.xattrs();
        if !xattrs.is_empty() && matches!(like.kind, Kind::File | Kind::Directory) {
            match self.fs.replace_xattrs(number, &xattrs) {
                // A group with an older replica imports as that replica does, without attributes.
                Err(Errno::OPNOTSUPP) => {}
                Err(Errno::TOOBIG) => {
                    return reject("its extended attributes are too large\nLeave them out with `tar --no-xattrs`.");
                }
                result => result?,
            }
        }
        self.describe(number, like)
    }

    fn describe(&mut self, number: u64, like: &Inode) -> io::Result<()> {
        self.fs.set_attributes(number, None, |inode| {
            (inode.mode, inode.uid, inode.gid, inode.modified) = (like.mode, like.uid, like.gid, like.modified);
        })?;
        Ok(())
    }
}

fn read_inode(Member { header, records, path, target, .. }: &Member) -> io::Result<Inode> {
    let kind = match header.entry_type() {
        EntryType::Regular if path.ends_with(b"/") => Kind::Directory,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse | EntryType::Link => Kind::File,
        EntryType::Directory => Kind::Directory,
        EntryType::Symlink => Kind::Symlink,
        EntryType::Fifo => Kind::Fifo,
        EntryType::Char | EntryType::Block => {
            return reject("a volume cannot hold devices\nLeave it out with `tar --exclude`.");
        }
        _ => return reject("its type is not supported\nCreate a full, single-volume archive."),
    };
    // Some programs leave the owner blank.
    let id = |key, in_header: io::Result<u64>| {
        let id = records.number(key)?.unwrap_or(in_header.unwrap_or(0));
        io::Result::Ok(u32::try_from(id).ok().filter(|id| *id <= OWNER_MAX).unwrap_or(NOBODY))
    };
    let mut inode = Inode::new(kind, header.mode()?, id("uid", header.uid())?, id("gid", header.gid())?);
    inode.modified = Time(header.mtime()?.cast_signed().saturating_mul(Time::SECOND));
    if kind == Kind::Symlink {
        if target.is_empty() || target.contains(&0) {
            return reject("the link has no valid target");
        }
        inode.target = Data::copy(target);
    }
    Ok(inode)
}
