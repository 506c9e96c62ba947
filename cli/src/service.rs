//! Runs root's commands on the packaged node as that node's user.

use std::{
    env,
    os::unix::{fs::MetadataExt as _, process::CommandExt as _},
    path::Path,
    process::Command,
};

use bocage_api::durable::SERVICE_HOME;
use bocage_client::failure::Failure;
use rustix::{
    process::{Gid, Uid, geteuid},
    thread::{self, CapabilitySet, CapabilitySets},
};

/// Restarts root's command as the service's user if `node` is that user's, who could not read what root creates.
pub(crate) fn become_owner(node: &Path) -> Result<(), Failure> {
    let home = Path::new(SERVICE_HOME).metadata().ok().filter(|home| home.uid() != 0);
    let Some(home) = home.filter(|_| geteuid().is_root() && is_in_service_home(node)) else { return Ok(()) };
    let error = match drop_privileges(Uid::from_raw(home.uid()), Gid::from_raw(home.gid())) {
        Ok(()) => Command::new("/proc/self/exe").arg0("bocage").args(env::args_os().skip(1)).exec(),
        Err(error) => error.into(),
    };
    Err(Failure::io(format!("cannot run as the owner of {SERVICE_HOME}"), &error))
}

/// Changes this thread's user before it calls `exec`. Like the service, it can still listen on ports 53, 80 and 443.
fn drop_privileges(user: Uid, group: Gid) -> rustix::io::Result<()> {
    let kept = thread::capabilities(None)?.permitted & CapabilitySet::NET_BIND_SERVICE;
    thread::set_keep_capabilities(true)?;
    thread::set_thread_groups(&[])?;
    thread::set_thread_res_gid(group, group, group)?;
    thread::set_thread_res_uid(user, user, user)?;
    thread::set_capabilities(None, CapabilitySets { effective: kept, permitted: kept, inheritable: kept })?;
    // A container may forbid this. A port that needs it then reports its own error.
    let _ = thread::configure_capability_in_ambient_set(kept, true);
    Ok(())
}

/// However the path is spelt, and whether or not it exists yet.
fn is_in_service_home(path: &Path) -> bool {
    let real = std::path::absolute(path).ok().and_then(|path| path.ancestors().find_map(|it| it.canonicalize().ok()));
    path.starts_with(SERVICE_HOME)
        || real.zip(Path::new(SERVICE_HOME).canonicalize().ok()).is_some_and(|(real, home)| real.starts_with(home))
}
