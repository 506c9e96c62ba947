//! Whether this machine can run containers.

use std::path::Path;
use std::process::Stdio;

use rustix::thread::CapabilitySet;

use super::privilege::Mode;
use super::{child, read};
use crate::Config;

/// Each entry names a problem and its fix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The runner starts only if this is empty.
    pub missing: Vec<String>,
    pub warnings: Vec<String>,
    pub rootless: bool,
}

/// Changes nothing, and runs only the runtime's `--version`.
#[must_use]
pub fn probe(config: &Config) -> Report {
    Report { missing: missing(config), warnings: warnings(config), rootless: Mode::current() != Mode::Root }
}

pub(crate) fn missing(config: &Config) -> Vec<String> {
    let root = Mode::current() == Mode::Root;
    let mut tools = vec![(&*config.runtime, "runc"), ("ip".as_ref(), "iproute2"), ("nft".as_ref(), "nftables")];
    tools.extend(root.then_some((Path::new("mkfs.ext4"), "e2fsprogs")));
    let absent = tools.into_iter().filter(|(tool, _)| child::find(tool).is_none());
    let absent =
        absent.map(|(tool, package)| format!("{} is not installed: sudo apt install {package}", tool.display()));
    let sysctl = |name: &str| read(format!("/proc/sys/{name}"));
    let restricted = sysctl("kernel/unprivileged_userns_clone") == "0"
        || sysctl("kernel/apparmor_restrict_unprivileged_userns") == "1";
    let privileged = read("/proc/self/uid_map").ends_with(&u32::MAX.to_string())
        && rustix::thread::capabilities(None).is_ok_and(|it| it.effective.contains(CapabilitySet::SYS_ADMIN));
    let problems = [
        (!has_linux([5, 19]), "containers need Linux 5.19 or later: upgrade the kernel"),
        (
            sysctl("user/max_user_namespaces") == "0",
            "user namespaces are disabled: sudo sysctl user.max_user_namespaces=16384",
        ),
        (!root && !config.allow_rootless, "the runner needs root to enforce resource limits: run it as root"),
        (!root && restricted, "this system restricts unprivileged user namespaces: run as root"),
        (root && !privileged, "the runner cannot work inside an unprivileged container: run it on the host or in a VM"),
        (root && !Path::new("/dev/loop-control").exists(), "scratch quotas need loop devices: sudo modprobe loop"),
        (config.dir.starts_with(crate::holder::STAGE), "the runner's directory is in /dev/shm: choose one on a disk"),
    ];
    absent.chain(problems.into_iter().filter(|it| it.0).map(|it| it.1.into())).collect()
}

pub(crate) fn warnings(config: &Config) -> Vec<String> {
    let mode = Mode::current();
    let version = child::tool(&config.runtime).arg("--version").stdout(Stdio::piped()).output();
    let problems = [
        (
            mode != Mode::Root,
            "rootless containers have no memory, CPU or process limits and share your user id: \
             run as root to host other people's apps",
        ),
        (
            mode == Mode::SingleId,
            "without subordinate ids containers cannot switch users, which PostgreSQL and others need: \
             install uidmap and add your user to /etc/subuid and /etc/subgid",
        ),
        (init().is_none(), "tini is not installed, so `init: true` has no effect: sudo apt install tini"),
        (
            version.is_ok_and(|it| is_vulnerable(&String::from_utf8_lossy(&it.stdout))),
            "this runc predates the fixes for CVE-2025-31133, unless your distribution backported them: \
             install runc 1.2.8, 1.3.3 or later",
        ),
    ];
    problems.into_iter().filter(|it| it.0).map(|it| it.1.into()).collect()
}

/// A statically linked init program, which runs in any image.
pub(crate) fn init() -> Option<std::path::PathBuf> {
    ["tini-static", "docker-init", "catatonit"].iter().find_map(|name| child::find(name.as_ref()))
}

/// As OCI spells it.
pub(crate) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

pub(crate) fn has_linux(version: [u32; 2]) -> bool {
    numbers(&read("/proc/sys/kernel/osrelease"))[..] >= version[..]
}

fn numbers(version: &str) -> Vec<u32> {
    version.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok()).collect()
}

fn is_vulnerable(output: &str) -> bool {
    let Some(version) = output.lines().find_map(|line| line.strip_prefix("runc version ")) else { return false };
    match numbers(version)[..] {
        [0, ..] | [1, 0 | 1, ..] | [1, 2, 0..8, ..] | [1, 3, 0..3, ..] => true,
        [1, 4, 0, 1 | 2, ..] => version.contains("rc"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_releases_of_runc_get_no_warning() {
        let vulnerable = |version: &&str| is_vulnerable(&format!("runc version {version}\nspec: 1.0.2"));
        assert!(["1.1.5+ds1", "1.2.7", "1.3.2-0ubuntu1", "1.4.0-rc.2"].iter().all(vulnerable));
        assert!(!["1.2.8", "1.3.3", "1.4.0-rc.3", "1.4.0+ds1", "2.0.0"].iter().any(vulnerable));
    }

    #[test]
    fn a_missing_runtime_comes_with_its_package() {
        let report = probe(&Config { runtime: "/nonexistent/runc".into(), ..Config::new("dir", "socket") });
        assert_eq!(report.missing[0], "/nonexistent/runc is not installed: sudo apt install runc");
    }
}
