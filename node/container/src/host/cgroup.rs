//! The runtime creates a cgroup per container and sets its limits. The runner names, reads and removes them.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::read;

const ROOT: &str = "/sys/fs/cgroup";
/// For killed processes to leave their cgroups.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Cgroups {
    /// Starts the name of each cgroup of this runner process.
    prefix: String,
    /// Where they are, in each hierarchy.
    parents: Vec<PathBuf>,
    /// Their parent as the runtime is told. On v1 it is empty, which means the runner's own cgroup in each hierarchy.
    base: PathBuf,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) memory_bytes: u64,
    pub(crate) cpu_micros: u64,
}

impl Cgroups {
    pub(crate) fn discover() -> Self {
        Self::from_memberships(&read("/proc/self/cgroup"), is_unified())
    }

    fn from_memberships(text: &str, unified: bool) -> Self {
        let prefix = format!("bocage-{:08x}-", super::random());
        let mut own = text.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        if unified {
            // On v2 a cgroup with processes cannot limit its children, so containers are the runner's siblings.
            let parent =
                own.find(|it| it.0.is_empty()).and_then(|it| Path::new(it.1).parent()).unwrap_or(Path::new(""));
            return Self { prefix, parents: vec![Path::new(ROOT).join(parent)], base: Path::new("/").join(parent) };
        }
        let directory = |(controllers, path): (&str, &str)| {
            let mount = if controllers.is_empty() { "unified" } else { controllers.trim_start_matches("name=") };
            Path::new(ROOT).join(mount).join(path)
        };
        Self { prefix, parents: own.map(directory).collect(), base: PathBuf::new() }
    }

    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The OCI `cgroupsPath`.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.base.join(name)
    }

    pub(crate) fn is_v1(&self) -> bool {
        self.base.is_relative()
    }

    /// On v1 without swap accounting, the runtime fails if it is given a swap limit.
    pub(crate) fn can_limit_swap(&self) -> bool {
        !self.is_v1() || self.parents.iter().any(|parent| parent.join("memory.memsw.limit_in_bytes").exists())
    }

    /// Creates a parent for containers that share a memory limit, or changes its limits.
    pub(crate) fn create_pool(&self, name: &str, memory_bytes: u64, cpu_millis: u64) -> io::Result<()> {
        for parent in self.parents.iter().filter(|it| it.exists()) {
            if !self.is_v1() {
                // The runtime enables them only when it starts a container.
                fs::write(parent.join("cgroup.subtree_control"), "+memory +cpu")?;
            }
            fs::create_dir_all(parent.join(name))?;
        }
        self.set_limits(name, memory_bytes, cpu_millis)
    }

    /// A cgroup that does not exist is skipped.
    pub(crate) fn set_limits(&self, name: &str, memory_bytes: u64, cpu_millis: u64) -> io::Result<()> {
        let shares = cpu_shares(cpu_millis);
        let mut settings = [
            ("memory.limit_in_bytes", memory_bytes),
            ("memory.memsw.limit_in_bytes", memory_bytes),
            ("memory.swappiness", 0),
            ("cpu.shares", shares),
            ("memory.max", memory_bytes),
            ("memory.swap.max", 0),
            ("cpu.weight", (shares * 100 / 1_024).clamp(1, 10_000)),
        ];
        // On v1 the limit with swap may never be the lower one.
        if memory_bytes > self.value(name, "memory.limit_in_bytes", "") {
            settings.swap(0, 1);
        }
        for cgroup in self.parents.iter().map(|parent| parent.join(name)) {
            for (file, value) in settings.iter().filter(|(file, _)| cgroup.join(file).exists()) {
                fs::write(cgroup.join(file), value.to_string())?;
            }
        }
        Ok(())
    }

    pub(crate) fn usage(&self, name: &str) -> Usage {
        let value = |file, key| self.value(name, file, key);
        let (memory, cpu_micros) = if self.is_v1() {
            (value("memory.usage_in_bytes", ""), value("cpuacct.usage", "") / 1_000)
        } else {
            (value("memory.current", ""), value("cpu.stat", "usage_usec "))
        };
        Usage { memory_bytes: memory.saturating_sub(value("memory.stat", "inactive_file ")), cpu_micros }
    }

    pub(crate) fn disk_io(&self, name: &str) -> DiskIo {
        let file = if self.is_v1() { "blkio.throttle.io_service_bytes" } else { "io.stat" };
        DiskIo::of(&self.parents.iter().map(|parent| read(parent.join(name).join(file))).collect::<String>())
    }

    pub(crate) fn oom_kills(&self, name: &str) -> u64 {
        self.value(name, if self.is_v1() { "memory.oom_control" } else { "memory.events" }, "oom_kill ")
    }

    fn value(&self, name: &str, file: &str, key: &str) -> u64 {
        let find = |text: String| text.lines().find_map(|line| line.strip_prefix(key)?.parse().ok());
        self.parents.iter().find_map(|parent| find(read(parent.join(name).join(file)))).unwrap_or(0)
    }

    /// Removes the cgroups whose names start with `prefix`. Blocks while their processes exit.
    pub(crate) fn remove(&self, prefix: &str) {
        let started = Instant::now();
        let entries = self.parents.iter().flat_map(fs::read_dir).flatten().flatten();
        let own = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        let children = |path| fs::read_dir(path).into_iter().flatten().flatten().filter(|it| it.path().is_dir());
        for entry in own.flat_map(|entry| children(entry.path()).chain([entry])) {
            while fs::remove_dir(entry.path()).is_err_and(|error| error.kind() == io::ErrorKind::ResourceBusy) {
                if started.elapsed() > REMOVAL_TIMEOUT {
                    tracing::warn!(cgroup = %entry.path().display(), "cannot remove a cgroup that still has processes");
                    break;
                }
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

/// The default reservation of 100 weighs about as much as an ordinary process.
pub(crate) fn cpu_shares(millis: u64) -> u64 {
    millis.saturating_mul(10).clamp(2, 262_144)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskIo {
    pub(crate) read_bytes: u64,
    pub(crate) written_bytes: u64,
}

impl DiskIo {
    /// The largest figure of any device, because a request counts both on a loop device and on the disk below it.
    fn of(statistics: &str) -> Self {
        let most = |unified: &str, v1: &str| {
            let of_device = |line: &str| {
                let (_, rest) = line.split_once(unified).or_else(|| line.split_once(v1))?;
                rest.split(' ').next()?.parse().ok()
            };
            statistics.lines().filter_map(of_device).max().unwrap_or(0)
        };
        Self { read_bytes: most(" rbytes=", " Read "), written_bytes: most(" wbytes=", " Write ") }
    }
}

fn is_unified() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

/// In a systemd service of its own on v2, moves the runner into a leaf, so that its containers stay within the unit.
pub(crate) fn vacate_delegated() -> io::Result<()> {
    let memberships = read("/proc/self/cgroup");
    let own = memberships.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let (own, pid) = (Path::new(ROOT).join(own), std::process::id().to_string());
    if !is_unified() || own.extension().is_none_or(|it| it != "service") || read(own.join("cgroup.procs")) != pid {
        return Ok(());
    }
    let leaf = own.join("runner");
    fs::create_dir_all(&leaf)?;
    fs::write(leaf.join("cgroup.procs"), pid)?;
    // The runner carries every pod's traffic, so busy containers must not starve it.
    if fs::write(own.join("cgroup.subtree_control"), "+cpu").is_ok() {
        fs::write(leaf.join("cpu.weight"), "1000")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_are_children_on_v1_and_siblings_on_v2() {
        let v2 = Cgroups::from_memberships("0::/system.slice/r.service/runner", true);
        assert_eq!(v2.path("c"), Path::new("/system.slice/r.service/c"));
        assert_eq!(v2.parents, [Path::new("/sys/fs/cgroup/system.slice/r.service")]);
        assert_eq!(Cgroups::from_memberships("0::/", true).path("c"), Path::new("/c"));
        let v1 = Cgroups::from_memberships("2:cpu,cpuacct:/a\n1:name=systemd:/\n0::/b", false);
        assert_eq!(v1.path("c"), Path::new("c"));
        assert_eq!(v1.parents, ["cpu,cpuacct/a", "systemd", "unified/b"].map(|it| Path::new(ROOT).join(it)));
    }
}
