//! Mounts a volume and runs its threads.
//!
//! The threads that serve a process's own mount have a separate file descriptor table, which is the only one to hold
//! `/dev/fuse`. If the process is killed while another of its threads is using the mount, they exit, the device closes,
//! and the kernel aborts that request. With a shared table, the waiting thread would keep the device open for ever.
//!
//! The price is that these threads see no descriptors but the standard streams and the store's. They must not log,
//! wake an async task, or drop the last reference to anything that owns a descriptor.
use std::{
    fs::{self, File},
    io,
    os::fd::{AsRawFd, OwnedFd, RawFd},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, mpsc},
    thread,
};

use fuser::{Config, Session, SessionACL};
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
    unistd::{getegid, geteuid},
};

use super::{Handler, Waiter, finish};
use crate::{fs::Fs, overlay::Overlay};

/// Unmounts when dropped.
pub(crate) struct Mount(PathBuf);

impl Mount {
    pub(crate) fn new(path: PathBuf, fs: Arc<Mutex<Fs>>, overlay: Arc<Overlay>, id_base: u32) -> io::Result<Self> {
        fs::create_dir(&path)?;
        let mount = Self(path.clone());
        start(fs, overlay, id_base, move |overlay| {
            isolate(&overlay.store.descriptors())?;
            Ok(connect(&path)?.into())
        })?;
        Ok(mount)
    }

    /// A mount that another process serves, with the device to pass to it.
    pub(crate) fn unserved(path: PathBuf) -> io::Result<(Self, OwnedFd)> {
        fs::create_dir(&path)?;
        let mount = Self(path);
        connect(&mount.0).map(|device| (mount, device.into()))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

/// Serves a device until its mount has gone. `device` runs on the serving thread.
pub(crate) fn start(
    fs: Arc<Mutex<Fs>>,
    overlay: Arc<Overlay>,
    id_base: u32,
    device: impl FnOnce(&Overlay) -> io::Result<OwnedFd> + Send + 'static,
) -> io::Result<()> {
    let (ready, started) = mpsc::channel();
    // The outer thread shares the process's table, and keeps the store alive until the inner ones have ended.
    thread::Builder::new().name("volume-mount".into()).spawn(move || {
        let (waiters, waiting) = mpsc::channel();
        let handler = Handler { fs, overlay: overlay.clone(), id_base, waiters };
        let served = thread::scope(|scope| scope.spawn(|| serve(device(&overlay)?, handler, waiting, &ready)).join());
        overlay.close();
        if let Ok(Err(error)) = served {
            let _ = ready.send(Err(error));
        }
    })?;
    started.recv().map_err(io::Error::other)?
}

impl Drop for Mount {
    fn drop(&mut self) {
        unmount(&self.0);
    }
}

/// Aborts the connection and removes the mount point. Older kernels refuse the abort in a user namespace. There, the
/// closed overlay fails every request until the last user of the mount has gone.
pub(crate) fn unmount(path: &Path) {
    let _ = umount2(path, MntFlags::MNT_FORCE | MntFlags::MNT_DETACH).or_else(|_| umount2(path, MntFlags::MNT_DETACH));
    let _ = fs::remove_dir(path);
}

fn serve(
    device: OwnedFd,
    handler: Handler,
    waiting: mpsc::Receiver<Waiter>,
    ready: &mpsc::Sender<io::Result<()>>,
) -> io::Result<()> {
    let overlay = handler.overlay.clone();
    let mut config = Config::default();
    // One can take a `forget` while the other waits for the space that it frees.
    config.n_threads = Some(2);
    let session = Session::from_fd(handler, device, SessionACL::All, config)?;
    thread::scope(|scope| {
        scope.spawn(|| {
            for (sequence, reply, asked) in waiting {
                finish(reply, overlay.wait(sequence));
                overlay.syncs.add(asked.elapsed());
            }
        });
        let _ = ready.send(Ok(()));
        let result = session.run();
        overlay.close();
        result
    })
}

/// Gives this thread a descriptor table that holds only the standard streams and `kept`.
fn isolate(kept: &[RawFd]) -> io::Result<()> {
    unshare(CloneFlags::CLONE_FILES)?;
    let names =
        fs::read_dir("/proc/thread-self/fd")?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    for descriptor in names.iter().filter_map(|name| name.to_str()?.parse().ok()) {
        if descriptor > libc::STDERR_FILENO && !kept.contains(&descriptor) {
            // SAFETY: this closes a copy in the private table. Its owner uses the original, on other threads.
            unsafe { libc::close(descriptor) };
        }
    }
    Ok(())
}

fn connect(path: &Path) -> io::Result<File> {
    let device = File::options().read(true).write(true).open("/dev/fuse").map_err(|error| {
        io::Error::other(format!(
            "cannot open /dev/fuse: {error}\nLoad the fuse module and give the runner access to it."
        ))
    })?;
    let (fd, uid, gid) = (device.as_raw_fd(), geteuid(), getegid());
    let options = format!("fd={fd},rootmode=40000,user_id={uid},group_id={gid},allow_other,default_permissions");
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOATIME;
    mount(Some("bocage"), path, Some("fuse.bocage"), flags, Some(options.as_str())).map_err(|error| {
        io::Error::other(format!("cannot mount FUSE at {}: {error}\nRun the runner as root.", path.display()))
    })?;
    Ok(device)
}

/// Mounts in a namespace that ends with its thread.
pub(crate) fn probe() -> io::Result<()> {
    let attempt = thread::Builder::new().spawn(|| {
        isolate(&[])?;
        unshare(CloneFlags::CLONE_NEWNS).map_err(|error| {
            io::Error::other(format!("cannot create a mount namespace: {error}\nRun the runner as root."))
        })?;
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>)?;
        connect(&std::env::temp_dir()).map(drop)
    })?;
    attempt.join().map_err(|_| io::Error::other("the FUSE probe panicked"))?
}
