//! Child processes: this executable in another role, and the system's tools.

use std::ffi::{CString, OsString};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use nix::sched::{CloneFlags, unshare};
use rustix::thread::{CapabilitySet, CapabilitySets};

use super::{directory, privilege};
use crate::api::Context;
use crate::{Error, Result, holder, layers};

/// `argv[0]` of a child. Unlike a variable, it is not inherited.
const MARKER: &str = "bocage-runner-child";

/// Call it first in `main`. It returns unless this process is one of the runner's children.
pub fn dispatch() {
    let mut arguments = std::env::args_os();
    if arguments.next().is_none_or(|name| name != MARKER) {
        return;
    }
    let role = arguments.next().unwrap_or_default().to_string_lossy().into_owned();
    let _ = rustix::thread::set_name(&CString::new(format!("bocage-{role}")).unwrap_or_default());
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let result = match (role.as_str(), &arguments.collect::<Vec<_>>()[..]) {
        ("pod", _) => holder::main(),
        ("unpack", [dir, job]) => layers::unpack::main(dir.as_ref(), job),
        ("seed", [job]) => holder::seed::main(job),
        ("inotify", _) => holder::inotify::main(),
        ("map-ids", _) => privilege::map_parent(),
        ("clean", [dir]) => directory::clean_rootless(dir.as_ref()),
        _ => Err(Error::host(format!("unknown child role {role:?}"))),
    };
    if let Err(error) = &result {
        let _ = serde_json::to_writer(io::stderr(), error);
    }
    std::process::exit(result.is_err().into());
}

/// This executable in a role of [`dispatch`]. The path stays valid when an upgrade replaces the file.
pub(crate) fn role(name: &str) -> Command {
    let mut command = tool("/proc/self/exe");
    // Its own process group keeps Ctrl-C from bypassing the graceful stop.
    command.arg0(MARKER).arg(name).process_group(0);
    command
}

/// The environment is cleared because runc acts on systemd's variables.
pub(crate) fn tool(program: impl AsRef<Path>) -> Command {
    let program = program.as_ref();
    let mut command = Command::new(find(program).as_deref().unwrap_or(program));
    command.env_clear().env("PATH", search_path()).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    command
}

pub(crate) fn find(program: &Path) -> Option<PathBuf> {
    let runs = |path: &PathBuf| path.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0);
    if program.components().count() > 1 {
        return Some(program.into()).filter(runs);
    }
    std::env::split_paths(&search_path()).filter(|dir| dir.is_absolute()).map(|dir| dir.join(program)).find(runs)
}

/// Debian leaves `sbin` out of a user's `PATH`.
fn search_path() -> OsString {
    let mut path = std::env::var_os("PATH").filter(|it| !it.is_empty()).unwrap_or_else(|| "/usr/local/bin".into());
    path.push(":/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin");
    path
}

/// Runs a [`tool`] or [`role`] to completion.
pub(crate) fn run(command: &mut Command, input: &str) -> Result<()> {
    let name = command.get_program().display().to_string();
    let mut child = command.spawn().or_cannot(format_args!("run {name}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        // If it exits early, its own message says more.
        let _ = stdin.write_all(input.as_bytes());
    }
    outcome(&name, &child.wait_with_output().or_cannot(format_args!("wait for {name}"))?)
}

pub(crate) fn outcome(name: &str, output: &Output) -> Result<()> {
    if output.status.success() {
        return Ok(());
    }
    Err(serde_json::from_slice(&output.stderr).unwrap_or_else(|_| {
        Error::host(format!("{name} failed ({}): {}", output.status, String::from_utf8_lossy(&output.stderr).trim()))
    }))
}

/// Starts the first process of a new PID namespace. When it exits, the kernel kills all its descendants.
pub(crate) async fn spawn_as_init(command: Command) -> io::Result<tokio::process::Child> {
    let (runtime, (sender, receiver)) = (tokio::runtime::Handle::current(), tokio::sync::oneshot::channel());
    // `unshare` affects all later children of its thread, so that thread must not be reused.
    std::thread::Builder::new().spawn(move || {
        let _context = runtime.enter();
        let unshared = unshare(CloneFlags::CLONE_NEWPID).map_err(io::Error::from);
        let _ = sender.send(unshared.and_then(|()| tokio::process::Command::from(command).kill_on_drop(true).spawn()));
    })?;
    receiver.await.map_err(io::Error::other)?
}

/// Leaves this process one directory, no network, and only the capabilities to create other users' files.
pub(crate) fn confine(root: &Path) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWIPC)?;
    std::os::unix::fs::chroot(root)?;
    std::env::set_current_dir("/")?;
    let kept = CapabilitySet::CHOWN
        | CapabilitySet::DAC_OVERRIDE
        | CapabilitySet::FOWNER
        | CapabilitySet::FSETID
        | CapabilitySet::SETFCAP;
    rustix::thread::set_no_new_privs(true)?;
    let sets = CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() };
    Ok(rustix::thread::set_capabilities(None, sets)?)
}
