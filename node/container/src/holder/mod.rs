//! A child role: the process that holds one pod's namespaces and runs the OCI runtime in them.
//!
//! It is the first process of a PID namespace and exits when its socket to the runner closes. The kernel then removes
//! the pod's processes, mounts, interfaces and loop device, however the runner ended. It decides nothing itself.
//!
//! The runner sends a [`Plan`], and then a new socket for each [`Call`], with the number of the plan that it is about.
//! An [`update`] adds a plan. [`handle`] is the runner's side.

pub(crate) mod handle;
mod plan;
mod network;
mod sysctls;
mod ulimits;
pub(crate) mod inotify;
mod scratch;
mod filesystem;
mod mounts;
mod volumes;
pub(crate) mod seed;
mod process;
mod update;
mod reap;
mod written;
mod spec;
mod seccomp;
pub(crate) mod user;

use std::collections::BTreeMap;
use std::fs;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{io, thread};

use bocage_task::lock;
use nix::mount::MsFlags;
use nix::sched::{CloneFlags, unshare};
use nix::sys::wait::waitpid;
use rustix::event::{PollFd, PollFlags, poll};
use serde::{Deserialize, Serialize};

pub(crate) use self::plan::{Container, Plan, Volume};
use crate::api::Context;
use crate::host::privilege::Mode;
use crate::host::{probe, sys};
use crate::net::filter::Filter;
use crate::{Error, Exec, Result, wire};

/// The holder covers this directory with a private tmpfs and assembles the pod there. The runtime must reach it as the
/// pod's root user, which cannot enter the runner's directory, and 127 layer paths must fit in one page.
pub(crate) const STAGE: &str = "/dev/shm";

/// Lines for the log, by service, about settings that do not apply in full.
type Notes = Vec<(usize, String)>;

/// The one note that the pod also reports.
pub(crate) const NO_INIT: &str = "`init` has no effect, because this node's operator has not installed tini";

/// By number.
type Plans = Mutex<BTreeMap<usize, Arc<Plan>>>;

#[derive(Serialize, Deserialize)]
enum Call {
    Add(Box<Plan>),
    /// Removes the plan, and what of it the staying one does not use.
    Remove {
        staying: usize,
    },
    Filter(Filter),
    /// Starts a container, or a command in it. After the reply each byte from the runner is a signal, and the holder's
    /// one byte is the exit status.
    Run {
        container: usize,
        exec: Option<Exec>,
    },
    Listeners {
        service: usize,
    },
    LinkIpv6 {
        service: usize,
    },
    Sockets,
    ScratchUse,
    ScratchDevice,
    ListenOnLoopback {
        service: usize,
        port: u16,
    },
    Listening {
        service: usize,
    },
}

pub(crate) fn main() -> Result<()> {
    let control = UnixStream::from(io::stdin().as_fd().try_clone_to_owned().or_cannot("open the control socket")?);
    let Ok(plan) = wire::receive_blocking::<Plan>(&control).map(Arc::new) else { return Ok(()) };
    let _ = wire::send_blocking(&control, &prepare(&plan), &[]);
    let (plans, mut calls) = (Arc::new(Plans::new([(plan.number, plan)].into())), Vec::new());
    while wire::receive_some(control.as_fd(), &mut [0], &mut calls).is_ok() {
        for call in calls.drain(..) {
            let plans = plans.clone();
            // On failure the call's socket closes, which the runner reports.
            let _ = thread::Builder::new().spawn(move || answer(&plans, &call.into()));
        }
    }
    Ok(())
}

fn prepare(plan: &Plan) -> Result<Notes> {
    enter(plan.mode).or_cannot("create the pod's namespaces")?;
    create_service_namespaces(plan).or_cannot("create the services' namespaces")?;
    // Seeding a volume can take long, and must not outlive the runner.
    thread::spawn(|| {
        let _ = rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&io::stdin(), PollFlags::RDHUP)], None));
        std::process::exit(0);
    });
    thread::scope(|scope| {
        let others = [
            scope.spawn(|| network::link(plan)),
            scope.spawn(|| network::filter(&Filter::of(plan))),
            scope.spawn(|| inotify::limit(plan)),
        ];
        filesystem::mount_shared(plan)?;
        filesystem::assemble(plan)?;
        others.into_iter().try_for_each(|it| it.join().expect("setup does not panic"))
    })?;
    configure(plan)
}

/// The last step for a plan's new containers.
fn configure(plan: &Plan) -> Result<Notes> {
    let mut notes = process::stage_init(plan).or_cannot("copy the init program")?;
    for (index, service) in plan.services().iter().enumerate().filter(|(index, _)| !plan.containers[*index].is_kept) {
        let skipped = sysctls::apply(plan, index).map_err(|error| error.in_service(&service.name))?;
        notes.extend(skipped.into_iter().chain(ulimits::notes(plan.options_of(index))).map(|note| (index, note)));
    }
    Ok(notes)
}

/// The new network namespace is the pod's gateway.
fn enter(mode: Mode) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET)?;
    sys::propagate(MsFlags::MS_SLAVE)?;
    sys::mount("proc", "proc", "/proc".as_ref(), "")?;
    // The stage holds secrets. `noswap` needs root and Linux 6.4.
    let options = if mode == Mode::Root && probe::has_linux([6, 4]) { "mode=755,noswap" } else { "mode=755" };
    sys::mount("tmpfs", "stage", STAGE.as_ref(), options)
}

/// The pod's user namespace must own the services' network namespaces, or they could not mount `/sys`.
fn create_service_namespaces(plan: &Plan) -> io::Result<()> {
    let child = sys::fork_namespaces(inotify::owner(plan))?;
    network::take_namespaces(plan, child)?;
    let map: Vec<_> = plan.mode.id_map(plan.id_base).iter().map(|[a, b, count]| format!("{a} {b} {count}")).collect();
    fs::write(format!("/proc/{child}/uid_map"), map.join("\n"))?;
    fs::write(format!("/proc/{child}/gid_map"), map.join("\n"))?;
    network::keep_namespace(child, "user", &user_namespace())?;
    sys::kill(child.as_raw(), libc::SIGKILL);
    Ok(waitpid(child, None).map(drop)?)
}

/// Runs on a thread of its own, which it may move to another network namespace.
fn answer(plans: &Plans, caller: &UnixStream) -> io::Result<()> {
    let (number, call) = wire::receive_blocking::<(usize, Call)>(caller)?;
    if let Call::Add(plan) = &call {
        lock(plans).insert(number, Arc::from(plan.clone()));
    }
    let find = |number| lock(plans).get(&number).cloned().ok_or_else(|| Error::host("the release has been removed"));
    let plan = match find(number) {
        Ok(plan) => plan,
        Err(error) => return reply(caller, Err(error)),
    };
    match call {
        Call::Add(_) => wire::send_blocking(caller, &update::add(&plan), &[]),
        Call::Remove { staying } => {
            lock(plans).remove(&number);
            wire::send_blocking(caller, &find(staying).and_then(|staying| update::remove(&plan, &staying)), &[])
        }
        Call::Filter(filter) => wire::send_blocking(caller, &network::filter(&filter), &[]),
        Call::Run { container, exec } => process::run(&plan, container, exec.as_ref(), caller),
        Call::Listeners { service } => {
            reply(caller, network::listeners(plan.link_of(service)).or_cannot("listen in the pod"))
        }
        Call::ScratchUse => wire::send_blocking(caller, &Result::<_>::Ok(written::measure(&plan)), &[]),
        Call::ScratchDevice => wire::send_blocking(caller, &scratch::device().or_cannot("find the scratch space"), &[]),
        Call::ListenOnLoopback { service, port } => {
            reply(caller, network::listen_on_loopback(plan.link_of(service), port).or_cannot("listen in the pod"))
        }
        Call::LinkIpv6 { service } => reply(caller, network::link_ipv6(plan.link_of(service))),
        Call::Sockets => reply(caller, network::sockets().or_cannot("create sockets in the pod")),
        Call::Listening { service } => {
            wire::send_blocking(caller, &network::listening(plan.link_of(service)).or_cannot("list open ports"), &[])
        }
    }
}

fn reply(caller: &UnixStream, fds: Result<Vec<OwnedFd>>) -> io::Result<()> {
    match fds {
        Ok(fds) => wire::send_blocking(caller, &Result::<()>::Ok(()), &fds),
        Err(error) => wire::send_blocking(caller, &Result::<()>::Err(error), &[]),
    }
}

fn staged(name: impl AsRef<Path>) -> PathBuf {
    Path::new(STAGE).join(name)
}

fn created(directory: PathBuf) -> io::Result<PathBuf> {
    fs::create_dir_all(&directory)?;
    Ok(directory)
}

fn user_namespace() -> PathBuf {
    staged("user")
}
