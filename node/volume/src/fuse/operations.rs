//! One method for each request that the kernel sends. The defaults of `fuser` log, which these threads must not.
use std::{ffi::OsStr, io, os::unix::ffi::OsStrExt, path::Path};

use fuser::{
    CopyFileRangeFlags, FallocateFlags, FileHandle, FileType, Filesystem, INodeNo, InitFlags, IoctlFlags, KernelConfig,
    LockOwner, Mode, OpenFlags, Owner, PollEvents, PollNotifier, RenameFlags, ReplyAttr, ReplyCopyFileRange,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyLseek, ReplyOpen, ReplyPoll,
    ReplyStatfs, ReplyStatx, ReplyWrite, ReplyXattr, Request, RequestId, SecurityContext, SetAttr, StatxMask,
    TimeOrNow, Whence, WriteFlags, XattrFlags,
};
use rustix::io::Errno;

use super::{Handler, errno, file_type, finish, reply_created, reply_entry, reply_xattr};
use crate::{
    batch::{Inode, Kind, Time},
    codec::Data,
    fs::{Fs, Rename, xattrs},
};

const WRITE_BYTES_MAX: u32 = 256 << 10;

impl Filesystem for Handler {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let _ = config.add_capabilities(InitFlags::FUSE_CACHE_SYMLINKS);
        // Otherwise the kernel asks for `security.capability` before every write. Clearing set-id bits becomes our job.
        let _ = config.add_capabilities(InitFlags::FUSE_HANDLE_KILLPRIV_V2);
        // It would turn a short direct write into `EIO`, and reorder the parts of a large one.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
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
        changes: SetAttr,
        _: Option<FileHandle>,
        clears_set_id: bool,
        reply: ReplyAttr,
    ) {
        let SetAttr { mode, uid, gid, size, atime: accessed, mtime: modified, .. } = changes;
        let time = |time| match time {
            TimeOrNow::SpecificTime(time) => Time::from(time),
            TimeOrNow::Now => Time::now(),
        };
        // The kernel sends no field where it would have cleared the bits itself, as before `fallocate`.
        let is_bare = mode.is_none() && uid.or(gid).is_none() && size.is_none() && accessed.or(modified).is_none();
        let change = |inode: &mut Inode| {
            if clears_set_id || is_bare {
                inode.mode = inode.unprivileged_mode();
            }
            inode.mode = mode.map_or(inode.mode, |mode| mode.bits());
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
        kind: FileType,
        mode: Mode,
        _: Mode,
        _: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let kind = match kind {
            FileType::RegularFile => Ok(Kind::File),
            FileType::NamedPipe => Ok(Kind::Fifo),
            FileType::Socket => Ok(Kind::Socket),
            _ => Err(Errno::PERM),
        };
        reply_entry(reply, kind.and_then(|kind| self.make(parent, name, &self.new_inode(kind, mode, owner))));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        reply_entry(reply, self.make(parent, name, &self.new_inode(Kind::Directory, mode, owner)));
    }

    fn symlink(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let inode = Inode {
            target: Data::copy(target.as_os_str().as_bytes()),
            ..self.new_inode(Kind::Symlink, Mode::from_bits_retain(0o777), owner)
        };
        reply_entry(reply, self.make(parent, name, &inode));
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        reply_created(reply, self.make(parent, name, &self.new_inode(Kind::File, mode, owner)));
    }

    fn tmpfile(
        &self,
        _: &Request,
        parent: INodeNo,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = self.allocate(|fs| {
            let (number, inode) = fs.create_unnamed(parent.0, self.new_inode(Kind::File, mode, owner))?;
            Ok(self.hold(fs, number, &inode))
        });
        reply_created(reply, created);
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

    /// The kernel falls back to `getattr`.
    fn statx(&self, _: &Request, _: INodeNo, _: Option<FileHandle>, _: StatxMask, reply: ReplyStatx) {
        reply.error(errno(Errno::NOSYS));
    }

    fn interrupt(&self, _: &Request, _: RequestId) -> Result<(), fuser::Errno> {
        Err(errno(Errno::NOSYS))
    }

    fn poll(&self, _: &Request, _: INodeNo, _: FileHandle, _: PollEvents, _: Option<PollNotifier>, reply: ReplyPoll) {
        reply.error(errno(Errno::NOSYS));
    }

    /// The kernel falls back to reads and writes.
    fn copy_file_range(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: u64,
        _: INodeNo,
        _: FileHandle,
        _: u64,
        _: u64,
        _: CopyFileRangeFlags,
        reply: ReplyCopyFileRange,
    ) {
        reply.error(errno(Errno::NOSYS));
    }

    fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: IoctlFlags,
        _: u32,
        _: &[u8],
        _: u32,
        reply: ReplyIoctl,
    ) {
        reply.error(errno(Errno::NOTTY));
    }

    fn listxattr(&self, _: &Request, number: INodeNo, room: u32, reply: ReplyXattr) {
        let all = self.fs().and_then(|fs| fs.xattrs(number.0));
        reply_xattr(reply, room, all.map(|all| all.keys().flat_map(|name| name.iter().copied().chain([0])).collect()));
    }

    fn getxattr(&self, _: &Request, number: INodeNo, name: &OsStr, room: u32, reply: ReplyXattr) {
        let value = xattrs::check_name(name.as_bytes())
            .and_then(|name| self.fs()?.xattrs(number.0)?.remove(&name).ok_or(Errno::NODATA));
        reply_xattr(reply, room, value.map(Vec::from));
    }

    fn setxattr(
        &self,
        _: &Request,
        number: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _: u32,
        _: bool,
        reply: ReplyEmpty,
    ) {
        finish(reply, self.allocate(|fs| fs.set_xattr(number.0, name.as_bytes(), value, flags.bits())));
    }

    fn removexattr(&self, _: &Request, number: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        finish(reply, self.fs().and_then(|mut fs| fs.remove_xattr(number.0, name.as_bytes())));
    }

    fn lseek(&self, _: &Request, number: INodeNo, _: FileHandle, offset: u64, whence: Whence, reply: ReplyLseek) {
        let found = self.fs().and_then(|fs| match whence {
            Whence::Data => fs.next_data(number.0, offset),
            Whence::Hole => fs.next_hole(number.0, offset),
        });
        match found {
            Ok(offset) => reply.offset(offset),
            Err(error) => reply.error(errno(error)),
        }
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
        flags: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let is_privileged = !flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID);
        match self.allocate(|fs| fs.write_as(number.0, offset, data, is_privileged)) {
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
        flags: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let mode = flags.bits();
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
