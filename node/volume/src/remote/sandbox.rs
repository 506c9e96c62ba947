//! Leaves the service one directory, a user of its own, no capabilities and no network.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::{
        fs::{DirBuilderExt as _, MetadataExt as _, chroot, lchown},
        net::UnixListener,
    },
    path::{Path, PathBuf},
    time::Duration,
};

use nix::{
    sched::{CloneFlags, unshare},
    unistd::{Gid, Uid, User, getegid, geteuid, setgroups, setresgid, setresuid, setsid},
};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

use super::SOCKET;
use crate::{Error, Result, Service, service::listen};

/// The package creates it.
const USER: &str = "bocage-volumes";
/// Without that user: the first id above those of pods.
const SPARE_ID: u32 = 0x7FA0_0000;

/// Shows that this process is confined to a runner's `volumes` directory.
#[derive(Debug)]
pub struct Sandbox {
    listener: UnixListener,
    exclusive: File,
}

impl Sandbox {
    /// Call it before any thread starts. Root hands the directory's files to the service's user, and becomes that
    /// user. Any other user keeps their id. `listening` runs before all that, once a runner can connect.
    pub fn enter(runner_directory: &Path, listening: impl FnOnce()) -> Result<Self> {
        let directory = runner_directory.join("volumes");
        let enter = || {
            DirBuilder::new().recursive(true).mode(0o711).create(&directory)?;
            let exclusive = lock_directory(&directory)?;
            // A runner with the service built in locks only this.
            if directory.join("groups").symlink_metadata().is_ok_and(|it| it.is_dir()) {
                lock_directory(&directory.join("groups"))?;
            }
            let listener = listen(&runner_directory.join(SOCKET), None)?;
            listening();
            confine(&directory).map(|()| Self { listener, exclusive })
        };
        enter()
            .map_err(|error| Error::Io(format!("cannot start the volume service in {}: {error}", directory.display())))
    }

    /// Runs the service until `shutdown`. It fails if its directory is deleted, which only a restart can mend.
    pub async fn serve(self, shutdown: impl Future<Output = ()>) -> Result<()> {
        bocage_task::internal::agreed::await_peers();
        let service = Service::open("/")?;
        service.serve_runners(self.listener)?;
        let deleted = async {
            while !self.exclusive.metadata().is_ok_and(|it| it.nlink() == 0) {
                tokio::time::sleep(Duration::from_secs(5)).await;
            }
            Err(Error::Io("the directory of the volumes was deleted".into()))
        };
        let result = tokio::select! { () = shutdown => Ok(()), result = deleted => result };
        service.shutdown().await;
        result
    }
}

/// Waits a moment, because a process that was just killed may not have exited yet.
pub(super) fn lock_directory(path: &Path) -> io::Result<File> {
    let directory = File::open(path)?;
    for _ in 0..100 {
        if directory.try_lock().is_ok() {
            return Ok(directory);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Err(io::Error::other("another runner or volume service is using it: stop that first"))
}

fn confine(directory: &Path) -> io::Result<()> {
    // Capabilities and namespaces belong to a thread, so any other would keep root's.
    if fs::read_dir("/proc/self/task")?.count() > 1 {
        return Err(io::Error::other("a thread has started before the sandbox, which is a bug"));
    }
    let (uid, gid, user) = (geteuid(), getegid(), own_user()?);
    // Gives up the terminal. It fails for a group's leader, such as a command that was typed there.
    let _ = setsid();
    if !uid.is_root() {
        unshare(CloneFlags::CLONE_NEWUSER)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{uid} {uid} 1"))?;
        fs::write("/proc/self/gid_map", format!("{gid} {gid} 1"))?;
    }
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWIPC)?;
    // It also rules out new user namespaces, and keeps links that an earlier service left from leading root astray.
    chroot(directory)?;
    std::env::set_current_dir("/")?;
    for bit in 0..u64::BITS {
        match thread::remove_capability_from_bounding_set(CapabilitySet::from_bits_retain(1 << bit)) {
            Err(rustix::io::Errno::INVAL) => break,
            result => result?,
        }
    }
    if let Some((uid, gid)) = user {
        hand_over(uid.as_raw(), gid.as_raw());
        setgroups(&[])?;
        setresgid(gid, gid, gid)?;
        setresuid(uid, uid, uid)?;
    }
    let none = CapabilitySet::empty();
    thread::set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    Ok(thread::set_no_new_privs(true)?)
}

/// `None` without root, which includes the user namespace of a rootless runner.
fn own_user() -> io::Result<Option<(Uid, Gid)>> {
    let is_mapped = fs::read_to_string("/proc/self/uid_map")?.lines().any(|line| {
        let numbers: Vec<u64> = line.split_whitespace().filter_map(|it| it.parse().ok()).collect();
        matches!(numbers[..], [first, _, count] if (first..first + count).contains(&SPARE_ID.into()))
    });
    let named = User::from_name(USER).ok().flatten().filter(|it| !it.uid.is_root()).map(|it| (it.uid, it.gid));
    Ok((geteuid().is_root() && is_mapped).then(|| named.unwrap_or((SPARE_ID.into(), SPARE_ID.into()))))
}

/// At every start, so that it also resumes after a crash. A damaged directory must not keep the others from opening.
fn hand_over(uid: u32, gid: u32) {
    let own = |path: &Path| {
        let metadata = path.symlink_metadata()?;
        if (metadata.uid(), metadata.gid()) != (uid, gid) {
            lchown(path, Some(uid), Some(gid))?;
        }
        metadata.is_dir().then(|| fs::read_dir(path)).transpose()
    };
    let (mut open, mut next) = (Vec::new(), Some(PathBuf::from("/")));
    while let Some(path) = next.take() {
        match own(&path) {
            Ok(entries) => open.extend(entries),
            Err(error) => tracing::warn!(path = %path.display(), %error, "cannot hand a file to the volume service"),
        }
        while next.is_none()
            && let Some(mut entries) = open.pop()
        {
            next = entries.next().and_then(io::Result::ok).map(|entry| entry.path());
            open.extend(next.is_some().then_some(entries));
        }
    }
}
