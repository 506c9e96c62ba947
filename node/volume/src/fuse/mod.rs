//! Translates FUSE requests. This is the only module that uses `fuser`.
//!
//! All changes come through this one mount, so the kernel may cache names, attributes and data indefinitely. Writes go
//! through at once, without the writeback cache, so that `ENOSPC` is exact and unsynced data replicates promptly.
//! `FUSE_ASYNC_DIO` stays off, because with it `O_DIRECT | O_DSYNC` writes can return unflushed.
pub(crate) mod mount;
mod operations;

use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt,
    sync::{Arc, Mutex, MutexGuard, mpsc},
    time::{Duration, Instant, SystemTime},
};

use fuser::{
    FileAttr, FileHandle, FileType, FopenFlags, Generation, INodeNo, Mode, Owner, ReplyAttr, ReplyCreate, ReplyEmpty,
    ReplyEntry, ReplyXattr,
};
use rustix::io::{Errno, Result};

use crate::{
    batch::{BLOCK, Inode, Kind},
    fs::Fs,
    overlay::Overlay,
};

const TTL: Duration = Duration::from_hours(24);
/// The kernel reports that an unlinked file is unused only after `unlink` has returned.
const FORGET_DELAY: Duration = Duration::from_millis(50);

/// A reply that is due when the batch with this sequence number has committed, and when it was asked for.
type Waiter = (u64, ReplyEmpty, Instant);

struct Handler {
    fs: Arc<Mutex<Fs>>,
    overlay: Arc<Overlay>,
    id_base: u32,
    waiters: mpsc::Sender<Waiter>,
}

impl Handler {
    fn fs(&self) -> Result<MutexGuard<'_, Fs>> {
        // A panic may have left half an operation behind.
        self.fs.lock().or(Err(Errno::IO)).inspect_err(|_| self.overlay.close())
    }

    /// Runs an operation that needs space, a second time if a deleted file may be about to free some.
    fn allocate<T>(&self, operation: impl Fn(&mut Fs) -> Result<T>) -> Result<T> {
        let mut fs = self.fs()?;
        match operation(&mut fs) {
            Err(Errno::NOSPC) if fs.has_orphans() => {
                drop(fs);
                std::thread::sleep(FORGET_DELAY);
                operation(&mut *self.fs()?)
            }
            result => result,
        }
    }

    /// Ids below the container's range, such as the runner's own, become the container's root.
    fn stored_id(&self, host: u32) -> u32 {
        host.saturating_sub(self.id_base)
    }

    fn new_inode(&self, kind: Kind, mode: Mode, owner: Owner) -> Inode {
        Inode::new(kind, mode.bits().into(), self.stored_id(owner.uid), self.stored_id(owner.gid))
    }

    fn attributes(&self, number: u64, inode: &Inode) -> FileAttr {
        FileAttr {
            ino: INodeNo(number),
            size: inode.size,
            blocks: inode.blocks * (BLOCK / 512),
            atime: inode.accessed.into(),
            mtime: inode.modified.into(),
            ctime: inode.changed.into(),
            crtime: SystemTime::UNIX_EPOCH,
            kind: file_type(inode.kind),
            perm: inode.mode,
            nlink: inode.links,
            uid: inode.uid.saturating_add(self.id_base),
            gid: inode.gid.saturating_add(self.id_base),
            rdev: 0,
            blksize: 4096,
            flags: 0,
        }
    }

    /// The attributes for a reply that gives the kernel a reference.
    fn hold(&self, fs: &mut Fs, number: u64, inode: &Inode) -> FileAttr {
        fs.hold(number);
        self.attributes(number, inode)
    }

    fn make(&self, parent: INodeNo, name: &OsStr, inode: &Inode) -> Result<FileAttr> {
        self.allocate(|fs| {
            let (number, inode) = fs.create((parent.0, name.as_bytes()), inode.clone())?;
            Ok(self.hold(fs, number, &inode))
        })
    }

    fn reply_attributes(&self, reply: ReplyAttr, number: INodeNo, inode: Result<Inode>) {
        match inode {
            Ok(inode) => reply.attr(&TTL, &self.attributes(number.0, &inode)),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn reply_when_committed(&self, reply: ReplyEmpty) {
        // A reply that is dropped reports EIO.
        let _ = self.waiters.send((self.overlay.flush(), reply, Instant::now()));
    }

    /// Unlinking or renaming a synced file is a barrier: `SQLite` commits by an unlink that it never syncs.
    fn change_name(&self, reply: ReplyEmpty, change: impl FnOnce(&mut Fs) -> Result<u64>) {
        match self.fs().and_then(|mut fs| change(&mut fs).map(|number| fs.was_synced(number))) {
            Ok(true) => self.reply_when_committed(reply),
            result => finish(reply, result.map(drop)),
        }
    }
}

fn reply_entry(reply: ReplyEntry, attributes: Result<FileAttr>) {
    match attributes {
        Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
        Err(error) => reply.error(errno(error)),
    }
}

fn reply_created(reply: ReplyCreate, attributes: Result<FileAttr>) {
    match attributes {
        Ok(attributes) => reply.created(&TTL, &attributes, Generation(0), FileHandle(0), FopenFlags::FOPEN_KEEP_CACHE),
        Err(error) => reply.error(errno(error)),
    }
}

/// A caller without `room` asks for the length.
fn reply_xattr(reply: ReplyXattr, room: u32, bytes: Result<Vec<u8>>) {
    match bytes {
        Ok(bytes) if room == 0 => reply.size(bytes.len().try_into().expect("at most XATTR_BYTES_MAX")),
        Ok(bytes) if bytes.len() > room as usize => reply.error(errno(Errno::RANGE)),
        Ok(bytes) => reply.data(&bytes),
        Err(error) => reply.error(errno(error)),
    }
}

fn finish(reply: ReplyEmpty, result: Result<()>) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(errno(error)),
    }
}

fn errno(error: Errno) -> fuser::Errno {
    fuser::Errno::from_i32(error.raw_os_error())
}

fn file_type(kind: Kind) -> FileType {
    match kind {
        Kind::File => FileType::RegularFile,
        Kind::Directory => FileType::Directory,
        Kind::Symlink => FileType::Symlink,
        Kind::Fifo => FileType::NamedPipe,
        Kind::Socket => FileType::Socket,
    }
}
