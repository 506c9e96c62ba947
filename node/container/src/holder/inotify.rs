//! Keeps a pod from using up the inotify instances and watches of the host or another pod.
//!
//! The kernel charges them to the owner of the pod's user namespace. A pod that is its own owner therefore has the
//! host's per-user limits to itself. Any other gets a share of its owner's.

use std::fs::{self, File};

use nix::sched::{CloneFlags, setns};
use rustix::thread::{CapabilitySet, capabilities};

use super::{Plan, user_namespace};
use crate::Result;
use crate::api::Context;
use crate::host::privilege::Mode;
use crate::host::{self, child};

const SHARES: u32 = 4;

/// The runtime needs `CAP_SYS_RESOURCE` to set ulimits in another owner's namespace.
pub(super) fn owner(plan: &Plan) -> Option<u32> {
    let is_capable = capabilities(None).is_ok_and(|it| it.effective.contains(CapabilitySet::SYS_RESOURCE));
    (plan.mode == Mode::Root && is_capable).then_some(plan.id_base)
}

pub(super) fn limit(plan: &Plan) -> Result<()> {
    if plan.mode == Mode::Root && owner(plan).is_none() { child::run(&mut child::role("inotify"), "") } else { Ok(()) }
}

/// A child role, because only a member of a user namespace can set its limits.
pub(crate) fn main() -> Result<()> {
    let namespace = File::open(user_namespace()).or_cannot("open the pod's user namespace")?;
    setns(namespace, CloneFlags::CLONE_NEWUSER).or_cannot("enter the pod's user namespace")?;
    for kind in ["instances", "watches"] {
        if let Ok(total) = host::read(format!("/proc/sys/fs/inotify/max_user_{kind}")).parse::<u32>() {
            fs::write(format!("/proc/sys/user/max_inotify_{kind}"), (total / SHARES).to_string())
                .or_cannot("limit the pod's use of inotify")?;
        }
    }
    Ok(())
}
