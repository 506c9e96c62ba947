//! Writes a tree as real files. Each is created exclusively, by one name in an open directory, and no link is followed.
use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, BufWriter, Seek, SeekFrom, Write},
    os::unix::ffi::OsStrExt,
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::{self as at, AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid, XattrFlags},
    io::Errno,
};

use super::{
    export::read_xattrs,
    walk::{Linked, root, walk},
};
use crate::{
    Error, Result,
    batch::{BLOCK, Entry, Inode, Key, Kind, ROOT, Time, table},
    codec::small,
    socket::CHUNK_BYTES,
    store::{View, extent},
};

pub(crate) fn extract(view: &View, tree: u64, paths: &[PathBuf], into: &Path) -> Result<()> {
    let wanted = paths.iter().map(|path| find(view, tree, path)).collect::<Result<Vec<_>>>()?;
    let failed = |path: &Path, error: io::Error| {
        let hint = if error.kind() == io::ErrorKind::AlreadyExists { "\nRestore into an empty directory." } else { "" };
        Error::Io(format!("cannot write {}: {error}{hint}", path.to_string_lossy().escape_debug()))
    };
    let top = fs::create_dir_all(into).and_then(|()| File::open(into)).map_err(|error| failed(into, error))?;
    let is_empty = fs::read_dir(into)?.next().is_none();
    let open = vec![(top, (is_empty && wanted.is_empty()).then_some((ROOT, root(view, tree)?)))];
    let is_root = rustix::process::geteuid().is_root();
    let mut output = Extraction { view, tree, open, linked: Linked::default(), is_root };
    walk(view, tree, |path, number, inode| {
        let path = Path::new(OsStr::from_bytes(path));
        let is_wanted = wanted.is_empty() || wanted.iter().any(|it| it.starts_with(path) || path.starts_with(it));
        if is_wanted {
            output.add(path, number, inode).map_err(|error| failed(&into.join(path), error))?;
        }
        Ok(is_wanted)
    })?;
    output.close_to(0).map_err(|error| failed(into, error))
}

/// The path relative to the volume's root, if it exists.
fn find(view: &View, tree: u64, path: &Path) -> Result<PathBuf> {
    let found: PathBuf = path.components().filter(|it| !matches!(it, Component::RootDir | Component::CurDir)).collect();
    let mut number = ROOT;
    for name in found.iter().map(OsStr::as_bytes) {
        let entry = view.rows.get(Key::entry(tree, number, name))?.as_ref().and_then(Entry::parse);
        let missing =
            || Error::NotFound(format!("the volume has no file {}\nCheck the path and the time.", path.display()));
        number = entry.filter(|entry| entry.name.0 == name).ok_or_else(missing)?.inode;
    }
    Ok(found)
}

struct Extraction<'a> {
    view: &'a View,
    tree: u64,
    /// The directories down to the current one. A new one gets its inode's attributes once it is complete.
    open: Vec<(File, Option<(u64, Inode)>)>,
    linked: Linked,
    is_root: bool,
}

impl Extraction<'_> {
    fn add(&mut self, path: &Path, number: u64, inode: &Inode) -> io::Result<()> {
        let depth = path.iter().count();
        self.close_to(depth)?;
        let (parent, name) = (&self.open[depth - 1].0, path.file_name().unwrap_or_default());
        // If the first name is in a directory that this user cannot search, the file is copied.
        if let Some(first) = self.linked.first_path(path.as_os_str().as_bytes(), number, inode)
            && self.link(Path::new(OsStr::from_bytes(&first)), parent, name).is_ok()
        {
            return Ok(());
        }
        match inode.kind {
            Kind::Directory => {
                let is_new = match at::mkdirat(parent, name, Mode::RWXU) {
                    Err(Errno::EXIST) => false,
                    result => result.map(|()| true)?,
                };
                self.open.push((open(parent, name, OFlags::DIRECTORY)?, is_new.then(|| (number, inode.clone()))));
            }
            Kind::File => {
                let file = open(parent, name, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
                self.fill(&file, number, inode.size)?;
                self.describe(&file, number, inode)?;
            }
            Kind::Fifo => {
                at::mknodat(parent, name, FileType::Fifo, Mode::RUSR, 0)?;
                self.describe(&open(parent, name, OFlags::NONBLOCK)?, number, inode)?;
            }
            Kind::Symlink => {
                at::symlinkat(&inode.target.0[..], parent, name)?;
                self.own(inode, |uid, gid| at::chownat(parent, name, uid, gid, AtFlags::SYMLINK_NOFOLLOW))?;
                at::utimensat(parent, name, &times(inode), AtFlags::SYMLINK_NOFOLLOW)?;
            }
            Kind::Socket => {}
        }
        Ok(())
    }

    fn close_to(&mut self, depth: usize) -> io::Result<()> {
        for (directory, new) in self.open.split_off(depth).into_iter().rev() {
            new.map_or(Ok(()), |(number, inode)| self.describe(&directory, number, &inode))?;
        }
        Ok(())
    }

    fn link(&self, first: &Path, parent: &File, name: &OsStr) -> io::Result<()> {
        let mut names = first.iter();
        let last = names.next_back().unwrap_or_default();
        let from = names.try_fold(self.open[0].0.try_clone()?, |above, name| open(&above, name, OFlags::DIRECTORY))?;
        Ok(at::linkat(from, last, parent, name, AtFlags::empty())?)
    }

    fn fill(&self, file: &File, number: u64, size: u64) -> io::Result<()> {
        let (mut output, mut offset, blocks) = (BufWriter::with_capacity(CHUNK_BYTES, file), 0, size.div_ceil(BLOCK));
        self.view.rows.each(extent::keys_of(Key::new(self.tree, number, table::BLOCK), blocks), |key, row| {
            for (block, data) in self.view.store.load(extent::pointers(key, &row, 0..blocks).collect())? {
                let start = block.index * BLOCK;
                if start != offset {
                    output.seek(SeekFrom::Start(start))?;
                }
                offset = size.min(start + data.0.len() as u64);
                output.write_all(&data.0[..small(offset - start)])?;
            }
            Ok(())
        })?;
        output.flush()?;
        file.set_len(size)
    }

    fn describe(&self, file: &File, number: u64, inode: &Inode) -> io::Result<()> {
        if let Some(length) = inode.xattr_bytes {
            for (name, value) in read_xattrs(self.view, self.tree, number, length)? {
                match at::fsetxattr(file, &name[..], &value, XattrFlags::empty()) {
                    Ok(()) | Err(Errno::OPNOTSUPP) => {}
                    Err(error) => return Err(io::Error::other(format!("cannot set an extended attribute: {error}"))),
                }
            }
        }
        let has_owner = self.own(inode, |uid, gid| at::fchown(file, uid, gid))?;
        at::fchmod(file, Mode::from_raw_mode(if has_owner { inode.mode } else { inode.unprivileged_mode() }.into()))?;
        Ok(at::futimens(file, &times(inode))?)
    }

    /// Returns whether the owner was set. In a user namespace or on NFS, even root may be unable to.
    fn own(&self, inode: &Inode, set: impl FnOnce(Option<Uid>, Option<Gid>) -> Result<(), Errno>) -> io::Result<bool> {
        if !self.is_root || inode.uid.max(inode.gid) == u32::MAX {
            return Ok(false);
        }
        match set(Some(Uid::from_raw(inode.uid)), Some(Gid::from_raw(inode.gid))) {
            Err(Errno::PERM | Errno::INVAL) => Ok(false),
            result => Ok(result.map(|()| true)?),
        }
    }
}

fn open(parent: &File, name: &OsStr, flags: OFlags) -> io::Result<File> {
    Ok(at::openat(parent, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
}

fn times(inode: &Inode) -> Timestamps {
    let split =
        |Time(nanos)| Timespec { tv_sec: nanos.div_euclid(Time::SECOND), tv_nsec: nanos.rem_euclid(Time::SECOND) };
    Timestamps { last_access: split(inode.accessed), last_modification: split(inode.modified) }
}
