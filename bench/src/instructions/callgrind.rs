//! Runs a demo's daemons and runners under callgrind, and reads their instruction counters.
use std::{fs, path::Path, process::Command, thread, time::Duration};

use anyhow::ensure;

use crate::{
    demo::{Bocage, Demo},
    process::output,
};

/// Turning the counters on translates all code again, and the nodes may lose each other meanwhile.
const SETTLE: Duration = Duration::from_secs(20);
const FLAGS: [&str; 8] = [
    "--tool=callgrind",
    "--quiet",
    // Otherwise the nodes miss the demo's time limit.
    "--instr-atstart=no",
    "--fair-sched=yes",
    "--callgrind-out-file=/dev/null",
    // The compiler must see the same emulated CPU as the daemon that loads its code.
    "--trace-children=yes",
    "--trace-children-skip=/usr/*,/bin/*,/sbin/*",
    // These sandbox themselves, which valgrind cannot follow. No measured request passes through them.
    "--trace-children-skip-by-arg=volumes,pod,unpack,seed,inotify",
];

/// Three nodes. `scratch` must outlast them.
pub(super) fn demo(bocage: &Bocage, scratch: &Path) -> anyhow::Result<Demo> {
    fs::write(scratch.join("preload.c"), include_str!("preload.c"))?;
    output(Command::new("cc").args(["-shared", "-fPIC", "-o", "preload.so", "preload.c"]).current_dir(scratch))?;
    // Each process would spend seconds on reading symbols.
    let stripped = scratch.join("bocage");
    output(Command::new("strip").arg("-o").arg(&stripped).arg(bocage.path()))?;
    let mut valgrind = Command::new("valgrind");
    valgrind.args(FLAGS).arg(stripped).env("LD_PRELOAD", scratch.join("preload.so"));
    let demo = bocage.demo_by(valgrind, &["--bare", "--operators", "3"])?;
    ask_all(&demo, ["instrumentation", "on"])?;
    thread::sleep(SETTLE);
    Ok(demo)
}

/// The sum over all processes so far.
pub(super) fn instructions(demo: &Demo) -> anyhow::Result<f64> {
    ask_all(demo, ["status", "internal"])?.iter().map(|status| total(status)).sum()
}

fn ask_all(demo: &Demo, command: [&str; 2]) -> anyhow::Result<Vec<String>> {
    let pids = demo.said.nodes.iter().flat_map(|node| [Some(node.pid), node.runner_pid]).flatten();
    let ask = |pid| output(Command::new("timeout").args(["60", "vgdb", &format!("--pid={pid}")]).args(command));
    thread::scope(|scope| {
        let asked: Vec<_> = pids.map(|pid| scope.spawn(move || ask(pid))).collect();
        asked.into_iter().map(|it| it.join().expect("running a command does not panic")).collect()
    })
}

/// Sums the lines `events-THREAD: N`. The lines `events-THREAD-FRAME: N` are parts of those.
fn total(status: &str) -> anyhow::Result<f64> {
    ensure!(status.contains("\nevents: Ir"), "callgrind is not counting: {status}");
    let events = status.lines().filter_map(|line| line.strip_prefix("events-")?.split_once(':'));
    events.filter(|(key, _)| !key.contains('-')).map(|(_, count)| Ok(count.trim().parse::<f64>()?)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_summed_without_their_frames() {
        let status = "instrumentation: on\nevents: Ir\nevents-1: 1000\nevents-1-0: 304\nevents-12: 20\n";
        assert_eq!(total(status).ok(), Some(1020.0));
        assert!(total("instrumentation: off\n").is_err());
    }
}
