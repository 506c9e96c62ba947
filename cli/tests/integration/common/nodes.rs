//! Nodes as people run them: one process each, in the folder `n` of its person's home.
use std::{
    fs::File,
    os::fd::AsRawFd as _,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use super::Person;

/// The deadline for a failover, a repair or the start of a container.
pub(crate) const PATIENCE: Duration = Duration::from_mins(3);
/// So many lines of a node's log are shown when a test fails.
const LINES_SHOWN: usize = 20;

/// Killed when dropped.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A running node or other server; killed when the test is over. If that has failed, it says how it fared.
pub(crate) struct Running {
    process: Process,
    log: File,
}

impl Running {
    pub(super) fn spawn(mut command: Command, log: File) -> Self {
        command.stdout(Stdio::null()).stderr(log.try_clone().expect("a file descriptor"));
        Self { process: Process(command.spawn().expect("the program runs")), log }
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.0.id()
    }

    /// Ends it as a power cut does.
    pub(crate) fn kill(&mut self) {
        self.process.0.kill().expect("it was started here, so it may be signalled");
        self.process.0.wait().expect("it was started here");
    }

    /// Whether it has ended by itself.
    pub(crate) fn has_ended(&mut self) -> bool {
        self.process.0.try_wait().expect("it was started here").is_some()
    }

    /// Ends it as a service manager does.
    pub(crate) fn stop(&mut self) {
        let stopped = Command::new("kill").arg(self.process.0.id().to_string()).status();
        assert!(stopped.unwrap().success());
        let status = self.process.0.wait().expect("it was started here, and nobody waited for it yet");
        assert!(status.success(), "the node ended with {status}");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // By its descriptor: the folder may be gone already.
            let log = std::fs::read_to_string(format!("/proc/self/fd/{}", self.log.as_raw_fd())).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            let ended = self.process.0.try_wait().ok().flatten();
            let fate = ended.map_or("still runs".to_owned(), |status| format!("has ended ({status})"));
            eprintln!("--- a process that {fate}\n{}", lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"));
        }
    }
}

pub(crate) fn free_port() -> String {
    bocage_node::ports::claim().expect("a free port").to_string()
}

/// Flags of a small node of this operator in FR.
pub(crate) fn node(name: &str) -> Vec<String> {
    node_in("FR", name)
}

/// The same, under another law.
pub(crate) fn node_in(law: &str, name: &str) -> Vec<String> {
    let port = free_port();
    let announce = format!("/ip4/127.0.0.1/udp/{port}/quic-v1");
    ["--name", name, "--jurisdiction", law, "--site", name, "--port", &port, "--announce", &announce]
        .into_iter()
        .chain(["--edge", "127.0.0.1:0", "--control", "127.0.0.1:0", "--dir", "n"])
        .chain(["--cpu", "0.5", "--memory", "512MiB", "--disk", "1GiB"])
        .map(str::to_owned)
        .collect()
}

pub(crate) fn with<'a>(words: &[&'a str], flags: &'a [String]) -> Vec<&'a str> {
    words.iter().copied().chain(flags.iter().map(String::as_str)).collect()
}

pub(crate) fn run(person: &Person) -> Running {
    run_in(person, "n", File::create(person.path("log")).expect("its home takes a file"))
}

/// A node runs in this folder, and writes its log there.
pub(crate) fn run_in(person: &Person, dir: &str, log: File) -> Running {
    run_with(person, &["--dir", dir], log)
}

/// A node runs with these flags.
pub(crate) fn run_with(person: &Person, flags: &[&str], log: File) -> Running {
    Running::spawn(person.command(&[&["node", "run"], flags].concat()), log)
}

pub(crate) fn eventually(what: &str, is_so: impl FnMut() -> bool) {
    within(Duration::from_mins(1), what, is_so);
}

/// Waits until a client thread has counted `more` further writes. A stall fails, but a slow machine does not.
pub(crate) fn await_writes(count: &AtomicUsize, more: usize) {
    let before = count.load(Ordering::Relaxed);
    for done in before..before + more {
        eventually("the next write completes", || count.load(Ordering::Relaxed) > done);
    }
}

pub(crate) fn within(bound: Duration, what: &str, mut is_so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < bound, "{what}: never");
        std::thread::sleep(Duration::from_millis(100));
    }
}

pub(crate) fn members(person: &Person) -> Vec<String> {
    let listed = person.asks(&["operator", "list", "--dir", "n"]);
    let listed = listed.as_array().unwrap().iter().filter(|it| it["excluded_ms"].is_null());
    listed.map(|it| it["name"].as_str().unwrap().to_owned()).collect()
}
