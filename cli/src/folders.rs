//! Where a person's files are, as XDG says.
use std::{
    env,
    os::unix::{fs::MetadataExt as _, net::UnixStream, process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use bocage_node::{control, settings::FILE};
use etcetera::{BaseStrategy as _, base_strategy::Xdg};
use rustix::{
    process::{Gid, Uid, geteuid},
    thread::{self, CapabilitySet, CapabilitySets},
};

use crate::failure::{Exit, Failure};

/// The home of the packaged service's user.
pub(crate) const SERVICE_HOME: &str = bocage_node::durable::SERVICE_HOME;

fn xdg() -> Result<Xdg, Failure> {
    Xdg::new().map_err(|_| {
        Failure::new(Exit::Failed, "no-home", "cannot find your home directory")
            .next("set HOME, or pass --dir and --key")
    })
}

/// Where the tenant's key is.
pub(crate) fn tenant_key() -> Result<PathBuf, Failure> {
    Ok(xdg()?.config_dir().join("bocage/tenant.key"))
}

/// Where demos are, and where others are remembered.
pub(crate) fn demos() -> Result<PathBuf, Failure> {
    Ok(xdg()?.cache_dir().join("bocage/demos"))
}

/// Where this machine's node is, unless somebody says otherwise.
/// Root and the service's user get the service's node, unless they have their own.
pub(crate) fn node() -> Result<PathBuf, Failure> {
    let own = xdg()?.data_dir().join("bocage/node");
    let (home, user) = (Path::new(SERVICE_HOME), geteuid());
    let manages_service = home.metadata().is_ok_and(|home| user.is_root() || user.as_raw() == home.uid());
    let has_own = env::var_os("XDG_DATA_HOME").is_some() || own.join(FILE).exists();
    Ok(if manages_service && !has_own { home.join("node") } else { own })
}

/// The directory of this machine's node, if that is running.
pub(crate) fn running_node() -> Option<PathBuf> {
    env::var_os("BOCAGE_DIR").map(PathBuf::from).or_else(|| node().ok()).filter(|path| is_running(path))
}

pub(crate) fn is_running(node: &Path) -> bool {
    control::fitting(&control::socket_of(node)).and_then(|(socket, _folder)| UnixStream::connect(socket)).is_ok()
}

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

/// Whether the service is installed here, and closed to this user.
pub(crate) fn service_needs_sudo() -> bool {
    Path::new(SERVICE_HOME).join("node").metadata().is_err_and(|it| it.kind() == std::io::ErrorKind::PermissionDenied)
}

/// Where pulled layers and packed files are cached.
pub(crate) fn images() -> Result<PathBuf, Failure> {
    Ok(xdg()?.cache_dir().join("bocage/images"))
}

/// Where a tenant's signed statements are kept.
pub(crate) fn statements() -> Result<PathBuf, Failure> {
    Ok(xdg()?.data_dir().join("bocage/statements"))
}

/// Records the directory that each app was last deployed from.
pub(crate) fn projects() -> Result<PathBuf, Failure> {
    Ok(xdg()?.data_dir().join("bocage/projects"))
}
