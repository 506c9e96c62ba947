//! A service's resource limits, capped at the runner's own.

use std::collections::BTreeMap;

use bocage_workload::ServiceOptions;
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};

/// Per process, unless its service sets `nofile`. Some programs allocate or loop in proportion to this limit.
const OPEN_FILES_MAX: u64 = 1 << 17;

fn cap(name: &str) -> u64 {
    let own = |resource| getrlimit(resource).maximum.unwrap_or(u64::MAX);
    match name {
        "as" => own(Resource::As),
        "cpu" => own(Resource::Cpu),
        "data" => own(Resource::Data),
        "fsize" => own(Resource::Fsize),
        "locks" => own(Resource::Locks),
        "memlock" => own(Resource::Memlock),
        "msgqueue" => own(Resource::Msgqueue),
        "nofile" => own(Resource::Nofile).min(1 << 20),
        "nproc" => own(Resource::Nproc),
        "rss" => own(Resource::Rss),
        "rttime" => own(Resource::Rttime),
        "sigpending" => own(Resource::Sigpending),
        "stack" => own(Resource::Stack),
        // A core dump would write secrets to the host's disk, and a raised priority would starve other pods.
        _ => 0,
    }
}

/// The OCI `rlimits`.
///
/// A command in a running container gets the hard `nofile` as its soft limit too. `runc exec` 1.1.5 sets limits while its
/// child's Go runtime raises that one, so any lower value would apply only sometimes (opencontainers/runc#4195).
pub(super) fn of(options: &ServiceOptions, is_exec: bool) -> Value {
    let mut limits = BTreeMap::from([("nofile", (OPEN_FILES_MAX, OPEN_FILES_MAX)), ("core", (0, 0))]);
    limits.extend(options.ulimits.iter().map(|(name, values)| (&name[..], *values)));
    let entry = |(name, (soft, hard)): (&str, (u64, u64))| {
        let (kind, cap) = (format!("RLIMIT_{}", name.to_ascii_uppercase()), cap(name));
        let soft = if is_exec && name == "nofile" { hard } else { soft };
        json!({ "type": kind, "soft": soft.min(cap), "hard": hard.min(cap) })
    };
    limits.into_iter().map(entry).collect()
}

pub(super) fn notes(options: &ServiceOptions) -> impl Iterator<Item = String> {
    let capped = options.ulimits.iter().filter(|(name, (_, hard))| *hard > cap(name));
    capped.map(|(name, _)| format!("the ulimit {name} is capped at this node's maximum of {}", cap(name)))
}
