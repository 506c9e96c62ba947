//! Where a person's files are: where an XDG variable says, or else where each system keeps them.
use std::{
    env,
    ffi::OsString,
    path::{Path, PathBuf},
};

use bocage_api::{directory::FILE, durable::SERVICE_HOME};
use etcetera::BaseStrategy;

use crate::failure::{Exit, Failure};

/// Where the tenant's key is.
pub fn tenant_key() -> Result<PathBuf, Failure> {
    Ok(config()?.join("tenant.key"))
}

/// Where demos are, and where others are remembered.
pub fn demos() -> Result<PathBuf, Failure> {
    Ok(cache()?.join("demos"))
}

/// Where this machine's node is, unless somebody says otherwise.
/// Root and the service's user get the service's node, unless they have their own.
pub fn node() -> Result<PathBuf, Failure> {
    let own = data()?.join("node");
    let has_own = env::var_os("XDG_DATA_HOME").is_some() || own.join(FILE).exists();
    Ok(if manages_service() && !has_own { Path::new(SERVICE_HOME).join("node") } else { own })
}

/// The directory of this machine's node, if that is running.
pub fn running_node() -> Option<PathBuf> {
    env::var_os("BOCAGE_DIR").map(PathBuf::from).or_else(|| node().ok()).filter(|path| is_running(path))
}

/// Where pulled layers and packed files are cached.
pub fn images() -> Result<PathBuf, Failure> {
    Ok(cache()?.join("images"))
}

/// Where Git repositories are checked out during a build.
pub(crate) fn checkouts() -> Result<PathBuf, Failure> {
    Ok(cache()?.join("checkouts"))
}

/// Where a tenant's signed statements are kept.
pub fn statements() -> Result<PathBuf, Failure> {
    Ok(data()?.join("statements"))
}

/// Records the directory that each app was last deployed from.
pub fn projects() -> Result<PathBuf, Failure> {
    Ok(data()?.join("projects"))
}

/// `path` with something behind its name.
pub fn beside(path: &Path, more: &str) -> PathBuf {
    let mut name = OsString::from(path.as_os_str());
    name.push(more);
    name.into()
}

/// Whether the service is installed here, and closed to this user.
pub fn service_needs_sudo() -> bool {
    Path::new(SERVICE_HOME).join("node").metadata().is_err_and(|it| it.kind() == std::io::ErrorKind::PermissionDenied)
}

#[cfg(unix)]
pub fn is_running(node: &Path) -> bool {
    use bocage_api::directory::{fitting, socket_of};
    let socket = fitting(&socket_of(node));
    socket.and_then(|(socket, _directory)| std::os::unix::net::UnixStream::connect(socket)).is_ok()
}

#[cfg(not(unix))]
pub fn is_running(_: &Path) -> bool {
    false
}

/// Whether this user is root or the packaged service's.
#[cfg(target_os = "linux")]
fn manages_service() -> bool {
    use std::os::unix::fs::MetadataExt as _;
    let user = rustix::process::geteuid();
    Path::new(SERVICE_HOME).metadata().is_ok_and(|home| user.is_root() || user.as_raw() == home.uid())
}

#[cfg(not(target_os = "linux"))]
fn manages_service() -> bool {
    false
}

/// macOS reserves its configuration directory for property lists, so settings go beside the data there.
fn config() -> Result<PathBuf, Failure> {
    base("XDG_CONFIG_HOME", |native| if cfg!(target_os = "macos") { native.data_dir() } else { native.config_dir() })
}

fn data() -> Result<PathBuf, Failure> {
    base("XDG_DATA_HOME", BaseStrategy::data_dir)
}

fn cache() -> Result<PathBuf, Failure> {
    base("XDG_CACHE_HOME", BaseStrategy::cache_dir)
}

#[cfg(target_os = "macos")]
type Native = etcetera::base_strategy::Apple;
#[cfg(windows)]
type Native = etcetera::base_strategy::Windows;
#[cfg(not(any(target_os = "macos", windows)))]
type Native = etcetera::base_strategy::Xdg;

fn base(variable: &str, usual: impl FnOnce(&Native) -> PathBuf) -> Result<PathBuf, Failure> {
    let named = env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let found = named.or_else(|| Native::new().ok().map(|native| usual(&native)));
    found.map(|directory| directory.join("bocage")).ok_or_else(|| {
        Failure::new(Exit::Failed, "no-home", "cannot find your home directory")
            .next("set HOME, or pass --dir and --key")
    })
}
