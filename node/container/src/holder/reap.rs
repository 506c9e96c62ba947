//! Kills a health check or an `exec` command without leaving orphans.
//!
//! An orphan goes to the container's PID 1, even if it is already dead. Postgres takes an unknown child that was
//! killed for a crashed backend, and restarts into crash recovery. So each parent must reap its children before it
//! dies, but a script must not go on to its next command. It therefore runs one system call at a time.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;

use crate::host::{self, sys};

/// A parent may never wait for its children.
const PATIENCE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_micros(200);

/// Stops the leader's process group, and kills its descendants in it. The caller kills the rest.
pub(super) fn kill_children_first(leader: i32) {
    sys::kill(-leader, libc::SIGSTOP);
    let (mut children, deadline) = (children_in_group(leader), Instant::now() + PATIENCE);
    let (mut families, mut next) = (Vec::new(), vec![leader]);
    while let Some(pid) = next.pop() {
        let own = children.remove(&pid).unwrap_or_default();
        next.extend(&own);
        families.push((pid, own));
    }
    for (pid, children) in families.into_iter().rev() {
        if !children.is_empty() && sys::trace(pid) {
            run_until_reaped(pid, &children, deadline);
        }
        if pid != leader {
            sys::kill(pid, libc::SIGKILL);
            // Its parent learns of its death only after its tracer.
            let wait = || waitpid(Pid::from_raw(pid), Some(WaitPidFlag::WNOHANG));
            while wait().is_ok() && Instant::now() < deadline {
                thread::sleep(POLL);
            }
        }
    }
}

fn run_until_reaped(pid: i32, children: &[i32], deadline: Instant) {
    while Instant::now() < deadline {
        let signal = match waitid(Id::Pid(Pid::from_raw(pid)), WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG) {
            Ok(WaitStatus::StillAlive) => {
                thread::sleep(POLL);
                continue;
            }
            Ok(WaitStatus::PtraceEvent(_, Signal::SIGCHLD, _)) => libc::SIGCHLD,
            Ok(_) => 0,
            Err(_) => return,
        };
        if !children.iter().any(|child| Path::new(&format!("/proc/{child}")).exists()) {
            return;
        }
        sys::step(pid, signal);
    }
}

/// By parent. The holder's `/proc` lists only its pod.
fn children_in_group(group: i32) -> BTreeMap<i32, Vec<i32>> {
    let member = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = host::read(entry.path().join("stat"));
        let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(1).map(str::parse::<i32>);
        let parent = fields.next()?.ok()?;
        (fields.next()? == Ok(group)).then_some((parent, pid))
    };
    let mut children = BTreeMap::<_, Vec<_>>::new();
    for (parent, pid) in fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(member) {
        children.entry(parent).or_default().push(pid);
    }
    children
}
