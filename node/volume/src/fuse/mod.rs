//! Translates FUSE requests. This is the only module that uses `fuser`.
//!
//! All changes come through this one mount, so the kernel may cache names, attributes and data indefinitely. Writes go
//! through at once, without the writeback cache, so that `ENOSPC` is exact and unsynced data replicates promptly.
//! `FUSE_ASYNC_DIO` stays off, because with it `O_DIRECT | O_DSYNC` writes can return unflushed.
pub(crate) mod mount;

use std::{
    ffi::OsStr,
    io,
    os::unix::ffi::OsStrExt,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, mpsc},
    time::{Duration, SystemTime},
};

use fuser::{
    BsdFileFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags, KernelConfig,
    LockOwner, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, Request, StatxMask, TimeOrNow, WriteFlags,
};
use rustix::io::{Errno, Result};

use crate::{
    batch::{BLOCK, Inode, Kind, Time},
    codec::Data,
    fs::{Fs, Rename},
    overlay::Overlay,
};

const TTL: Duration = Duration::from_hours(24);
const WRITE_BYTES_MAX: u32 = 256 << 10;
/// The kernel reports that an unlinked file is unused only after `unlink` has returned.
const FORGET_DELAY: Duration = Duration::from_millis(50);

/// A reply that is due when the batch with this sequence number has committed.
type Waiter = (u64, ReplyEmpty);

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

    fn new_inode(&self, kind: Kind, mode: u32, owner: Owner) -> Inode {
        Inode::new(kind, mode, self.stored_id(owner.uid), self.stored_id(owner.gid))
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
        let _ = self.waiters.send((self.overlay.flush(), reply));
    }

    /// Unlinking or renaming a synced file is a barrier: `SQLite` commits by an unlink that it never syncs.
    fn change_name(&self, reply: ReplyEmpty, change: impl FnOnce(&mut Fs) -> Result<u64>) {
        match self.fs().and_then(|mut fs| change(&mut fs).map(|number| fs.was_synced(number))) {
            Ok(true) => self.reply_when_committed(reply),
            result => finish(reply, result.map(drop)),
        }
    }
}

impl Filesystem for Handler {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let _ = config.add_capabilities(InitFlags::FUSE_CACHE_SYMLINKS);
        config.set_max_write(WRITE_BYTES_MAX).map(drop).or(Err(Errno::INVAL.into()))
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = self.fs().and_then(|mut fs| match fs.find((parent.0, name.as_bytes()))? {
            Some(entry) => fs.inode(entry.inode).map(|inode| self.hold(&mut fs, entry.inode, &inode)),
            // Inode 0 lets the kernel cache the absence.
            None => Ok(self.attributes(0, &Inode::directory())),
        });
        reply_entry(reply, found);
    }

    fn forget(&self, _: &Request, number: INodeNo, lookups: u64) {
        // If this fails, the next writer deletes the orphan.
        let _ = self.fs().and_then(|mut fs| fs.forget(number.0, lookups));
    }

    fn getattr(&self, _: &Request, number: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        self.reply_attributes(reply, number, self.fs().and_then(|fs| fs.inode(number.0)));
    }

    fn setattr(
        &self,
        _: &Request,
        number: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        accessed: Option<TimeOrNow>,
        modified: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let time = |time| match time {
            TimeOrNow::SpecificTime(time) => Time::from(time),
            TimeOrNow::Now => Time::now(),
        };
        let change = |inode: &mut Inode| {
            inode.mode = mode.map_or(inode.mode, |mode| (mode & 0o7777) as u16);
            inode.uid = uid.map_or(inode.uid, |uid| self.stored_id(uid));
            inode.gid = gid.map_or(inode.gid, |gid| self.stored_id(gid));
            inode.accessed = accessed.map_or(inode.accessed, time);
            inode.modified = modified.map_or(inode.modified, time);
        };
        self.reply_attributes(reply, number, self.fs().and_then(|mut fs| fs.set_attributes(number.0, size, change)));
    }

    fn readlink(&self, _: &Request, number: INodeNo, reply: ReplyData) {
        match self.fs().and_then(|fs| fs.inode(number.0)) {
            Ok(inode) => reply.data(&inode.target.0),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: u32,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        let kind = match mode & libc::S_IFMT {
            libc::S_IFREG => Ok(Kind::File),
            libc::S_IFIFO => Ok(Kind::Fifo),
            libc::S_IFSOCK => Ok(Kind::Socket),
            _ => Err(Errno::PERM),
        };
        reply_entry(reply, kind.and_then(|kind| self.make(parent, name, &self.new_inode(kind, mode, owner))));
    }

    fn mkdir(&self, _: &Request, parent: INodeNo, name: &OsStr, mode: u32, _: u32, owner: Owner, reply: ReplyEntry) {
        reply_entry(reply, self.make(parent, name, &self.new_inode(Kind::Directory, mode, owner)));
    }

    fn symlink(&self, _: &Request, parent: INodeNo, name: &OsStr, target: &Path, owner: Owner, reply: ReplyEntry) {
        let inode =
            Inode { target: Data::copy(target.as_os_str().as_bytes()), ..self.new_inode(Kind::Symlink, 0o777, owner) };
        reply_entry(reply, self.make(parent, name, &inode));
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: i32,
        _: bool,
        owner: Owner,
        reply: ReplyCreate,
    ) {
        match self.make(parent, name, &self.new_inode(Kind::File, mode, owner)) {
            Ok(attributes) => {
                reply.created(&TTL, &attributes, Generation(0), FileHandle(0), FopenFlags::FOPEN_KEEP_CACHE);
            }
            Err(error) => reply.error(errno(error)),
        }
    }

    fn link(&self, _: &Request, number: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        reply_entry(
            reply,
            self.allocate(|fs| {
                fs.link(number.0, (parent.0, name.as_bytes())).map(|inode| self.hold(fs, number.0, &inode))
            }),
        );
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.change_name(reply, |fs| fs.remove((parent.0, name.as_bytes()), false));
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.change_name(reply, |fs| fs.remove((parent.0, name.as_bytes()), true));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let mode = match flags.bits() {
            0 => Ok(Rename::Replace),
            libc::RENAME_NOREPLACE => Ok(Rename::NoReplace),
            libc::RENAME_EXCHANGE => Ok(Rename::Exchange),
            _ => Err(Errno::INVAL),
        };
        self.change_name(reply, |fs| {
            fs.rename((parent.0, name.as_bytes()), (new_parent.0, new_name.as_bytes()), mode?)
        });
    }

    /// From then on the kernel opens files without asking, and keeps their cached pages.
    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.error(errno(Errno::NOSYS));
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.error(errno(Errno::NOSYS));
    }

    /// The kernel falls back to `getattr`. The default methods give the same answers, but log warnings.
    fn statx(&self, _: &Request, _: INodeNo, _: Option<FileHandle>, _: u32, _: StatxMask, reply: ReplyStatx) {
        reply.error(errno(Errno::NOSYS));
    }

    fn listxattr(&self, _: &Request, _: INodeNo, _: u32, reply: ReplyXattr) {
        reply.error(errno(Errno::NOSYS));
    }

    fn getxattr(&self, _: &Request, _: INodeNo, _: &OsStr, _: u32, reply: ReplyXattr) {
        reply.error(errno(Errno::NOSYS));
    }

    fn read(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.fs().and_then(|fs| fs.read(number.0, offset, size.into())) {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn write(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.allocate(|fs| fs.write(number.0, offset, data)) {
            Ok(()) => reply.written(data.len().try_into().expect("at most WRITE_BYTES_MAX")),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn fallocate(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let reserve = |fs: &mut Fs| fs.reserve(number.0, offset, length, mode & libc::FALLOC_FL_KEEP_SIZE != 0);
        let result = self.allocate(|fs| match mode & !libc::FALLOC_FL_KEEP_SIZE {
            0 => reserve(fs),
            libc::FALLOC_FL_PUNCH_HOLE => fs.punch(number.0, offset, length),
            // The first reservation makes a lack of space fail before any data is gone.
            libc::FALLOC_FL_ZERO_RANGE => {
                reserve(fs).and_then(|()| fs.punch(number.0, offset, length)).and_then(|()| reserve(fs))
            }
            _ => Err(Errno::OPNOTSUPP),
        });
        finish(reply, result);
    }

    /// Must never answer `ENOSYS`, which the kernel takes for success.
    fn fsync(&self, _: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        match self.fs().map(|mut fs| fs.note_synced(number.0)) {
            Ok(()) => self.reply_when_committed(reply),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.reply_when_committed(reply);
    }

    fn syncfs(&self, _: &Request, _: INodeNo, reply: ReplyEmpty) {
        self.reply_when_committed(reply);
    }

    fn readdir(&self, _: &Request, number: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let listed = self.fs().and_then(|fs| {
            for (next, name, inode) in [(1, ".", number.0), (2, "..", fs.inode(number.0)?.parent)] {
                if offset < next && reply.add(INodeNo(inode), next, FileType::Directory, name) {
                    return Ok(());
                }
            }
            fs.list(number.0, offset, |entry, next| {
                !reply.add(INodeNo(entry.inode), next, file_type(entry.kind), OsStr::from_bytes(&entry.name.0))
            })
        });
        match listed {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        match self.fs().map(|fs| fs.space()) {
            Ok(space) => reply.statfs(
                space.blocks,
                space.free_blocks,
                space.free_blocks,
                space.files,
                space.free_files,
                4096,
                255,
                4096,
            ),
            Err(error) => reply.error(errno(error)),
        }
    }
}

fn reply_entry(reply: ReplyEntry, attributes: Result<FileAttr>) {
    match attributes {
        Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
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
