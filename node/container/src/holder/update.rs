//! Adds a release to a pod that runs, and removes one from it.

use std::fs;
use std::io;
use std::path::Path;
use std::thread;

use nix::mount::{MntFlags, umount2};

use super::{Notes, Plan, configure, filesystem, network, process};
use crate::Result;
use crate::api::Context;
use crate::host::child;
use crate::net::topology::hosts_file;

/// Prepares the links and containers that the release does not take over.
pub(super) fn add(plan: &Plan) -> Result<Notes> {
    network::add_namespaces(plan).or_cannot("create the services' namespaces")?;
    thread::scope(|scope| {
        let linked = scope.spawn(|| network::link(plan));
        filesystem::assemble(plan)?;
        linked.join().expect("setup does not panic")
    })?;
    configure(plan)
}

/// Removes what `staying` does not use. The processes of `leaving` have ended, and it may have been added only in part.
pub(super) fn remove(leaving: &Plan, staying: &Plan) -> Result<()> {
    let mut outcome = Ok(());
    for (index, container) in leaving.containers.iter().enumerate() {
        let result = match staying.containers.iter().position(|other| other.number == container.number) {
            Some(kept) if staying.number > leaving.number => rename_peers(leaving, index, staying, kept),
            Some(_) => Ok(()),
            None => discard(leaving, index),
        };
        outcome = outcome.and(result);
    }
    for link in leaving.links().difference(&staying.links()) {
        outcome = outcome.and(network::unlink(*link));
    }
    outcome
}

/// The file is left alone if no name has changed, because the service may have edited it.
fn rename_peers(old: &Plan, old_index: usize, new: &Plan, new_index: usize) -> Result<()> {
    let hosts = hosts_file(new, new_index);
    if hosts == hosts_file(old, old_index) {
        return Ok(());
    }
    fs::write(filesystem::writable(new, new_index).join("hosts"), hosts).or_cannot("update /etc/hosts")
}

fn discard(plan: &Plan, container: usize) -> Result<()> {
    process::delete(plan, container)?;
    dismantle(&filesystem::bundle(plan, container)).or_cannot("unmount a container")?;
    child::run(child::tool("rm").args(["-rf", "--one-file-system"]).arg(filesystem::writable(plan, container)), "")
}

/// It never descends, because volumes are mounted there.
fn dismantle(bundle: &Path) -> io::Result<()> {
    if !bundle.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(bundle)? {
        let entry = entry?;
        // Not every entry is a mount point.
        let _ = umount2(&entry.path(), MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
        if entry.file_type()?.is_dir() { fs::remove_dir(entry.path()) } else { fs::remove_file(entry.path()) }?;
    }
    fs::remove_dir(bundle)
}
