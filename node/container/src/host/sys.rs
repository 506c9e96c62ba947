//! System calls that need more than one line, and all of the crate's `unsafe`.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::MsFlags;
use nix::unistd::{ForkResult, Pid};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, ResolveFlags, Timespec, Timestamps};

pub(crate) fn path_of(fd: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", fd.as_raw_fd()).into()
}

pub(crate) fn open_directory(path: &Path) -> io::Result<OwnedFd> {
    Ok(rustix::fs::open(path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

/// Resolves a tenant's path below `root`, to a descriptor that names the file without opening it.
pub(crate) fn resolve(root: &Path, path: &Path, how: ResolveFlags) -> io::Result<File> {
    let (root, how) = (open_directory(root)?, how | ResolveFlags::NO_MAGICLINKS);
    // Any concurrent rename on the machine can make the kernel ask for a retry.
    for _ in 0..1_000 {
        match rustix::fs::openat2(&root, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), how) {
            Err(rustix::io::Errno::AGAIN) => {}
            result => return Ok(result?.into()),
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}

/// Does not follow a symbolic link.
pub(crate) fn set_modified(path: &Path, seconds: i64) -> io::Result<()> {
    let time = Timespec { tv_sec: seconds, tv_nsec: 0 };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

pub(crate) fn mount(kind: &str, source: &str, target: &Path, options: &str) -> io::Result<()> {
    Ok(nix::mount::mount(Some(source), target, Some(kind), MsFlags::MS_NODEV | MsFlags::MS_NOSUID, Some(options))?)
}

pub(crate) fn bind(source: &Path, target: &Path) -> io::Result<()> {
    Ok(nix::mount::mount(Some(source), target, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
}

/// Sets the propagation of every mount in this namespace.
pub(crate) fn propagate(kind: MsFlags) -> io::Result<()> {
    Ok(nix::mount::mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | kind, None::<&str>)?)
}

/// A read-only bind mount whose owners are shifted into a user namespace's range.
pub(crate) fn bind_idmapped(source: &Path, target: &Path, namespace: &File) -> io::Result<()> {
    const MOVE_MOUNT_F_EMPTY_PATH: libc::c_uint = 4;
    let (source, target) = (CString::new(source.as_os_str().as_bytes())?, CString::new(target.as_os_str().as_bytes())?);
    let attributes = libc::mount_attr {
        attr_set: libc::MOUNT_ATTR_IDMAP | libc::MOUNT_ATTR_RDONLY,
        attr_clr: 0,
        propagation: 0,
        userns_fd: namespace.as_raw_fd().cast_unsigned().into(),
    };
    let (cwd, empty, size) = (libc::AT_FDCWD, c"".as_ptr(), size_of_val(&attributes));
    let clone = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC;
    // SAFETY: The strings are terminated, `size` is that of `attributes`, and all outlive the calls, which only read
    // them. `open_tree` returns a new descriptor that nothing else owns.
    unsafe {
        let fd = Errno::result(libc::syscall(libc::SYS_open_tree, cwd, source.as_ptr(), clone))?;
        let fd = RawFd::try_from(fd).map_err(io::Error::other)?;
        let _tree = OwnedFd::from_raw_fd(fd);
        let attributes = &raw const attributes;
        Errno::result(libc::syscall(libc::SYS_mount_setattr, fd, empty, libc::AT_EMPTY_PATH, attributes, size))?;
        Errno::result(libc::syscall(libc::SYS_move_mount, fd, empty, cwd, target.as_ptr(), MOVE_MOUNT_F_EMPTY_PATH))?;
    }
    Ok(())
}

/// `struct loop_config` of `linux/loop.h`, with the fields that stay zero merged.
#[repr(C, align(8))]
struct LoopConfig {
    fd: RawFd,
    block_size: u32,
    before: [u8; 52],
    flags: u32,
    after: [u8; 240],
}

/// Attaches a loop device, which detaches itself once it is neither open nor mounted.
pub(crate) fn attach_loop(backing: &File) -> io::Result<(String, File)> {
    const LOOP_CTL_GET_FREE: libc::Ioctl = 0x4C82;
    const LOOP_CONFIGURE: libc::Ioctl = 0x4C0A;
    const LO_FLAGS_AUTOCLEAR: u32 = 4;
    const LO_FLAGS_DIRECT_IO: u32 = 16;
    const { assert!(size_of::<LoopConfig>() == 304) };
    let control = File::open("/dev/loop-control")?;
    // On cgroup v2 a second cache below the device counts against the writer's dirty limit, and stalls its writeback.
    let flags = LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO;
    let config = LoopConfig { fd: backing.as_raw_fd(), block_size: 4096, before: [0; 52], flags, after: [0; 240] };
    // Another process may take the free device first.
    for _ in 0..1_000 {
        // SAFETY: This request takes no argument.
        let number = Errno::result(unsafe { libc::ioctl(control.as_raw_fd(), LOOP_CTL_GET_FREE) })?;
        let path = format!("/dev/loop{number}");
        let device = File::options().read(true).write(true).open(&path)?;
        // SAFETY: This request reads one `loop_config`.
        match Errno::result(unsafe { libc::ioctl(device.as_raw_fd(), LOOP_CONFIGURE, &raw const config) }) {
            Ok(_) => return Ok((path, device)),
            Err(Errno::EBUSY) => std::thread::sleep(std::time::Duration::from_millis(2)),
            Err(error) => return Err(error.into()),
        }
    }
    Err(io::ErrorKind::ResourceBusy.into())
}

/// Forks a process that creates a user namespace, then creates a network namespace and stops each time it is continued.
/// On failure it exits with the error number.
///
/// The user namespace belongs to `owner`, by default to this user.
pub(crate) fn fork_namespaces(owner: Option<u32>) -> io::Result<Pid> {
    // SAFETY: The child makes plain system calls only, and never returns.
    unsafe {
        if let ForkResult::Parent { child } = nix::unistd::fork()? {
            return Ok(child);
        }
        // It keeps its capabilities, because a system may forbid unprivileged user namespaces.
        let is_owner = owner.is_none_or(|owner| {
            libc::prctl(libc::PR_SET_SECUREBITS, libc::c_long::from(libc::SECBIT_NO_SETUID_FIXUP)) == 0
                && libc::syscall(libc::SYS_setresuid, 0, owner, 0) == 0
        });
        if is_owner && libc::unshare(libc::CLONE_NEWUSER) == 0 {
            while libc::unshare(libc::CLONE_NEWNET) == 0 {
                libc::kill(libc::getpid(), libc::SIGSTOP);
            }
        }
        libc::_exit(Errno::last_raw())
    }
}

/// As [`fork_namespaces`], in a user namespace that exists.
pub(crate) fn fork_networks(user: &File) -> io::Result<Pid> {
    // SAFETY: The child makes plain system calls only, and never returns.
    unsafe {
        if let ForkResult::Parent { child } = nix::unistd::fork()? {
            return Ok(child);
        }
        if libc::setns(user.as_raw_fd(), libc::CLONE_NEWUSER) == 0 {
            while libc::unshare(libc::CLONE_NEWNET) == 0 {
                libc::kill(libc::getpid(), libc::SIGSTOP);
            }
        }
        libc::_exit(Errno::last_raw())
    }
}

/// Unlike the libraries' wrappers, it takes real-time signals. A negative `pid` names a process group.
pub(crate) fn kill(pid: i32, signal: i32) {
    // SAFETY: The call takes no pointer.
    unsafe { libc::kill(pid, signal) };
}

/// Makes the calling thread a process's tracer, if the system allows that.
pub(crate) fn trace(pid: i32) -> bool {
    // SAFETY: This request takes no pointer.
    unsafe { libc::ptrace(libc::PTRACE_SEIZE, pid, 0_usize, 0_usize) == 0 }
}

/// Continues a stopped tracee with a signal, or 0, until it next enters or leaves a system call.
pub(crate) fn step(pid: i32, signal: i32) {
    // SAFETY: This request takes no pointer.
    unsafe { libc::ptrace(libc::PTRACE_SYSCALL, pid, 0_usize, libc::c_long::from(signal)) };
}
