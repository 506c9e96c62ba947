//! The runner's own namespaces, and the user ids that it can give to pods.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::OnceLock;
use std::{fs, io};

use nix::mount::MsFlags;
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{User, getegid, geteuid, getppid};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use super::{cgroup, child, probe, sys};
use crate::api::Context;
use crate::{Config, Error, Result};

/// User and group ids in a pod.
pub(crate) const IDS: u32 = 1 << 16;
/// Pods' ranges lie above those of `useradd` and systemd-nspawn, and below 2^31.
const FIRST_ID: u32 = 0x7000_0000;
const RANGES: u32 = 4_000;

static MODE: OnceLock<Mode> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Mode {
    Root,
    /// Rootless. All pods share the user's subordinate ids.
    Subordinate,
    /// Rootless without subordinate ids. Every file and process belongs to the containers' root.
    SingleId,
}

impl Mode {
    /// What [`enter`] chose, or would choose.
    pub(crate) fn current() -> Self {
        match MODE.get() {
            Some(mode) => *mode,
            None if geteuid().is_root() => Self::Root,
            None if subordinate_ids().is_some() => Self::Subordinate,
            None => Self::SingleId,
        }
    }

    pub(crate) fn entered() -> Result<Self> {
        MODE.get().copied().ok_or_else(|| Error::host("`enter` must be called before `serve`"))
    }

    /// A pod's id map: inside, outside, count. A line cannot span two lines of the runner's own map.
    pub(crate) fn id_map(self, base: u32) -> Vec<[u32; 3]> {
        match self {
            Self::Root => vec![[0, base, IDS]],
            Self::Subordinate => vec![[0, 0, 1], [1, 1, IDS - 1]],
            Self::SingleId => vec![[0, 0, 1]],
        }
    }
}

/// Moves this process into a mount namespace, and without root into a user namespace. Call it before any thread starts.
pub fn enter(config: &Config) -> Result<()> {
    let missing = probe::missing(config);
    if !missing.is_empty() {
        return Err(Error::host(missing.join("\n")));
    }
    let mode = *MODE.get_or_init(Mode::current);
    if mode == Mode::Root {
        cgroup::vacate_delegated().or_cannot("move into a leaf cgroup")?;
    } else {
        enter_user_namespace(mode)?;
    }
    unshare(CloneFlags::CLONE_NEWNS).or_cannot("create a mount namespace")?;
    // Nothing propagates to the host, but unmounting a volume also removes its copies in the pods' namespaces.
    sys::propagate(MsFlags::MS_SLAVE).and_then(|()| sys::propagate(MsFlags::MS_SHARED)).or_cannot("isolate mounts")?;
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).or_cannot("raise the open file limit")
}

pub(crate) fn enter_user_namespace(mode: Mode) -> Result<()> {
    let (uid, gid) = (geteuid(), getegid());
    // `newuidmap` is setuid, so it must be started from outside the namespace.
    let mapper = (mode == Mode::Subordinate).then(|| child::role("map-ids").spawn());
    let mapper = mapper.transpose().or_cannot("start a child process")?;
    unshare(CloneFlags::CLONE_NEWUSER).or_cannot("create a user namespace (run as root instead)")?;
    if let Some(mapper) = mapper {
        return child::outcome("newuidmap", &mapper.wait_with_output().or_cannot("wait for newuidmap")?);
    }
    [("setgroups", "deny".into()), ("uid_map", format!("0 {uid} 1")), ("gid_map", format!("0 {gid} 1"))]
        .iter()
        .try_for_each(|(file, text)| fs::write(format!("/proc/self/{file}"), text))
        .or_cannot("map user ids (run as root instead)")
}

/// A child role: maps its parent's ids once standard input closes.
pub(crate) fn map_parent() -> Result<()> {
    let parent = getppid().to_string();
    io::read_to_string(io::stdin()).or_cannot("wait for the runner")?;
    let (uids, gids) = subordinate_ids().ok_or_else(|| Error::host("this user has no subordinate ids"))?;
    for (tool, own, first) in [("newuidmap", geteuid().as_raw(), uids), ("newgidmap", getegid().as_raw(), gids)] {
        child::run(child::tool(tool).arg(&parent).args([0, own, 1, 1, first, IDS - 1].map(|it| it.to_string())), "")?;
    }
    Ok(())
}

/// The first user and group id of this user's subordinate ranges, if they are usable.
fn subordinate_ids() -> Option<(u32, u32)> {
    child::find("newuidmap".as_ref())?;
    let user = User::from_uid(geteuid()).ok()??;
    let first = |file: &str| {
        super::read(file).lines().find_map(|line| {
            let [owner, first, count] = line.trim().split(':').collect::<Vec<_>>()[..] else { return None };
            let usable = (owner == user.name || owner == user.uid.to_string()) && count.parse::<u32>().ok()? >= IDS - 1;
            first.parse().ok().filter(|_| usable)
        })
    };
    first("/etc/subuid").zip(first("/etc/subgid"))
}

/// A pod's host ids.
pub(crate) struct IdRange {
    pub(crate) base: u32,
    /// An abstract socket name excludes other runners too, and vanishes with this process.
    _claim: Option<UnixDatagram>,
}

impl IdRange {
    pub(crate) fn claim(mode: Mode) -> Result<Self> {
        if mode != Mode::Root {
            return Ok(Self { base: 0, _claim: None });
        }
        let start = super::random() % RANGES;
        for base in (0..RANGES).map(|step| FIRST_ID + (start + step) % RANGES * IDS) {
            let name = SocketAddr::from_abstract_name(format!("bocage-ids-{base}"));
            match name.and_then(|name| UnixDatagram::bind_addr(&name)) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                claim => return Ok(Self { base, _claim: Some(claim.or_cannot("claim user ids")?) }),
            }
        }
        Err(Error::host(format!("this machine already runs its maximum of {RANGES} pods")))
    }
}
