//! Runs the OCI runtime. It detaches, so its process becomes the holder's child and no runtime stays in memory.

use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, WaitOptions, pidfd_open, waitpid};
use serde_json::Value;

use super::{Notes, Plan, created, filesystem, reap, reply, spec, staged};
use crate::api::Context;
use crate::host::privilege::Mode;
use crate::host::{self, child, probe, sys};
use crate::{Error, Exec, Result, wire};

const CONFIG: &str = "config.json";

pub(super) fn run(plan: &Plan, container: usize, exec: Option<&Exec>, mut caller: &UnixStream) -> io::Result<()> {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let work = created(staged(format!("run{}", CALLS.fetch_add(1, Ordering::Relaxed))))?;
    let started = start(plan, container, exec, &work);
    let _ = fs::remove_dir_all(work);
    let (pid, fds) = match started {
        Ok(started) => started,
        Err(error) => return reply(caller, Err(Error::new(error.kind, plan.redactor.apply(&error.message)))),
    };
    if reply(caller, Ok(fds)).and_then(|()| forward_signals(pid, caller)).is_err() {
        if exec.is_some() && !plan.is_rescue {
            reap::kill_children_first(pid.as_raw_pid());
        }
        sys::kill(-pid.as_raw_pid(), libc::SIGKILL);
        sys::kill(pid.as_raw_pid(), libc::SIGKILL);
    }
    let status = waitpid(Some(pid), WaitOptions::empty())?
        .and_then(|(_, status)| status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal)));
    caller.write_all(&[status.and_then(|it| it.try_into().ok()).unwrap_or(u8::MAX)])
}

/// Until the process exits. Its id cannot be reused meanwhile, because only this thread reaps it.
fn forward_signals(pid: Pid, mut caller: &UnixStream) -> io::Result<()> {
    let exited = pidfd_open(pid, PidfdFlags::empty())?;
    loop {
        let mut events = [PollFd::new(&exited, PollFlags::IN), PollFd::new(caller, PollFlags::IN)];
        rustix::io::retry_on_intr(|| poll(&mut events, None))?;
        if !events[0].revents().is_empty() {
            return Ok(());
        }
        let mut signal = [0];
        caller.read_exact(&mut signal)?;
        sys::kill(pid.as_raw_pid(), signal[0].into());
    }
}

/// Containers get a copy, so that none holds a file of the host.
pub(super) fn stage_init(plan: &Plan) -> io::Result<Notes> {
    if staged("init").exists() {
        return Ok(Notes::new());
    }
    let users = (0..plan.services().len()).filter(|it| plan.options_of(*it).init);
    if let Some(program) = users.clone().next().and_then(|_| probe::init()) {
        return fs::copy(program, staged("init")).map(|_| Notes::new());
    }
    Ok(users.map(|it| (it, super::NO_INIT.into())).collect())
}

fn runtime(plan: &Plan) -> Command {
    let mut command = child::tool(&plan.runtime);
    command.arg("--root").arg(staged("state")).args((plan.mode != Mode::Root).then_some("--rootless=true"));
    command
}

/// Removes the runtime's record and cgroup of a container, if it has ever been started.
pub(super) fn delete(plan: &Plan, container: usize) -> Result<()> {
    if !filesystem::bundle(plan, container).join(CONFIG).exists() {
        return Ok(());
    }
    child::run(runtime(plan).args(["delete", "--force", &plan.containers[container].id]), "")
}

fn start(plan: &Plan, container: usize, exec: Option<&Exec>, work: &Path) -> Result<(Pid, Vec<OwnedFd>)> {
    let id = &plan.containers[container].id;
    let process = spec::process(plan, container, exec)?;
    let mut command = runtime(plan);
    command.args(["--log-format", "json", "--log"]).arg(work.join("log"));
    if exec.is_some() && !plan.is_rescue {
        fs::write(work.join("process"), process.to_string()).or_cannot("describe the process")?;
        command.args(["exec", "--process"]).arg(work.join("process"));
    } else {
        let bundle = filesystem::bundle(plan, container);
        // The last run was kept until now, so that the runner could read its cgroup.
        delete(plan, container)?;
        fs::write(bundle.join(CONFIG), spec::container(plan, container, &process).to_string())
            .or_cannot("describe the container")?;
        command.args(["run", "--bundle"]).arg(bundle);
    }
    command.args(["--detach", "--pid-file"]).arg(work.join("pid"));
    let (mut fds, mut console) = (Vec::new(), None);
    if exec.is_some_and(|exec| exec.tty.is_some()) {
        console = Some(UnixListener::bind(work.join("console")).or_cannot("listen for a terminal")?);
        command.arg("--console-socket").arg(work.join("console")).stderr(Stdio::null());
    } else {
        fds = connect_pipes(&mut command, plan.id_base).or_cannot("create pipes")?;
    }
    let status = command.arg(id).status().or_cannot(format_args!("run {}", plan.runtime.display()))?;
    let pid = host::read(work.join("pid")).parse().ok().and_then(Pid::from_raw).filter(|_| status.success());
    let pid = pid.ok_or_else(|| explain(&host::read(work.join("log")), &process, plan.memory_advice(container)))?;
    if let Some(console) = console {
        // The runner notices a missing terminal and hangs up, which kills and reaps the process.
        let _ = console.accept().and_then(|(stream, _)| wire::receive_some(stream.as_fd(), &mut [0; 64], &mut fds));
    }
    Ok((pid, fds))
}

fn connect_pipes(command: &mut Command, owner: u32) -> io::Result<Vec<OwnedFd>> {
    let pipe = || {
        let (reader, writer) = io::pipe()?;
        // Opening /dev/stdout checks the pipe's permissions, whichever user the process has switched to.
        std::os::unix::fs::fchown(&reader, Some(owner), Some(owner))?;
        rustix::fs::fchmod(&reader, rustix::fs::Mode::from_raw_mode(0o666))?;
        io::Result::Ok((reader, writer))
    };
    let (stdin, stdout, stderr) = (pipe()?, pipe()?, pipe()?);
    command.stdin(stdin.0).stdout(stdout.1).stderr(stderr.1);
    Ok(vec![stdin.1.into(), stdout.0.into(), stderr.0.into()])
}

fn explain(log: &str, process: &Value, memory_advice: &str) -> Error {
    let last = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()).next_back().unwrap_or_default();
    let (message, program) = (last["msg"].as_str().unwrap_or("no reason given"), &process["args"][0]);
    let has = |text| message.contains(text);
    let about_program = has("exec: ") || has("process: exec ") || has("executable file");
    Error::app(if about_program && (has("not found") || has("no such file")) {
        format!("the program {program} is not in the image\nCorrect the command or entrypoint, or install it.")
    } else if about_program && (has("permission denied") || has("is a directory")) {
        format!("the program {program} is not executable\nRun `chmod +x` on it and rebuild the image.")
    } else if has("error mounting") && (has("not a directory") || has("read-only file system")) {
        format!("{message}\nMount a file on a file and a directory on a directory, outside read-only mounts.")
    } else if has("chdir to cwd") {
        format!("cannot enter {}: {message}\nCorrect `working_dir` or its permissions.", process["cwd"])
    } else if has("OOM-killed") || has("unable to set memory limit") {
        format!("it ran out of memory while starting\n{memory_advice}")
    } else if has("/proc/sys/") && has("invalid argument") {
        format!("{message}\nCorrect the value in `sysctls`.")
    } else {
        return Error::host(format!("the container runtime failed: {message}"));
    })
}
