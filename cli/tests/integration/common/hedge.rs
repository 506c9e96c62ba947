//! A demo that ends with the test, however that ends.
use std::{
    fs,
    net::TcpListener,
    ops::Deref,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    },
    path::{Path, PathBuf},
    process::Command,
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{
    Person,
    nodes::{Running, run_in, within},
    succeed,
};

/// A node that is started again runs within this.
const RUNS_MAX: Duration = Duration::from_mins(2);

/// Where an isolated demo pulls images from.
pub(crate) const REGISTRY: &str = "127.0.0.1:5000";

pub(crate) struct Demo {
    /// First, so that the processes stop before their directories are removed.
    pub(super) children: Mutex<Vec<Running>>,
    pub(crate) person: Person,
    pub(crate) dir: PathBuf,
    pub(crate) said: Value,
    pub(super) is_isolated: bool,

    _ports: Vec<UnixDatagram>,
}

impl Demo {
    /// Only nodes, at least three. The first five are in FR, FR, DE, BE and CN.
    pub(crate) fn bare(nodes: usize) -> Self {
        Self::start_with("demo", &["--bare", "--operators", &nodes.to_string()])
    }

    /// A bare demo in a new network namespace, which this thread enters. Needs root.
    pub(crate) fn isolated(nodes: usize) -> Self {
        Self::isolated_with(&["--bare", "--operators", &nodes.to_string()])
    }

    pub(crate) fn isolated_with(flags: &[&str]) -> Self {
        // SAFETY: only this thread's network namespace changes, not its file descriptor table.
        unsafe { rustix::thread::unshare_unsafe(rustix::thread::UnshareFlags::NEWNET) }.expect("this test needs root");
        succeed(Command::new("ip").args(["link", "set", "lo", "up"]));
        let mut demo = Self::of(Person::who_says("BOCAGE_REGISTRY_MIRROR", REGISTRY), "demo", flags);
        demo.is_isolated = true;
        demo
    }

    /// Five nodes, the guestbook and the dashboard.
    pub(crate) fn start(dir: &str) -> Self {
        Self::start_with(dir, &[])
    }

    pub(crate) fn start_with(dir: &str, more: &[&str]) -> Self {
        Self::of(Person::new(), dir, more)
    }

    pub(crate) fn of(person: Person, dir: &str, more: &[&str]) -> Self {
        let dir = person.path(dir);
        let said = person.asks(&[&["demo", "--detach", "--dir", dir.to_str().unwrap()], more].concat());
        Self::adopt(person, dir, said, Vec::new())
    }

    /// Takes over running nodes, which `said` describes as `bocage demo` does.
    pub(crate) fn adopt(person: Person, dir: PathBuf, said: Value, children: Vec<Running>) -> Self {
        let ports = said["nodes"].as_array().unwrap().iter().flat_map(reserve_ports).collect();
        Self { children: children.into(), person, dir, said, is_isolated: false, _ports: ports }
    }

    pub(crate) fn indices(&self) -> std::ops::Range<usize> {
        0..self.nodes().len()
    }

    pub(crate) fn field(&self, node: usize, name: &str) -> &str {
        self.nodes()[node][name].as_str().unwrap()
    }

    pub(crate) fn dir(&self, node: usize) -> PathBuf {
        self.field(node, "dir").into()
    }

    pub(crate) fn nodes(&self) -> &Vec<Value> {
        self.said["nodes"].as_array().unwrap()
    }

    pub(crate) fn node(&self, node_id: &str) -> &Value {
        self.nodes().iter().find(|node| node["node_id"] == node_id).expect("it is a node of the demo")
    }

    /// The guestbook's status, as one node reports it.
    pub(crate) fn status(&self, through: &Value) -> Value {
        self.person.asks(&["status", "guestbook", "--node", control(through)])
    }

    /// The app's URL through the edge of a node.
    pub(crate) fn url(&self, node: &Value, path: &str) -> String {
        let port = node["edge"].as_str().unwrap().rsplit_once(':').unwrap().1;
        format!("http://{}:{port}{path}", self.said["app"]["host"].as_str().unwrap())
    }

    /// A node that was killed, or that ended, runs again from its folder. While its last process still holds that, or a port, it is
    /// started again, as by a supervisor.
    pub(crate) fn start_again(&self, node: &Value) -> Running {
        let before = length(node);
        let start = || {
            let log = fs::OpenOptions::new().append(true).open(log(node)).expect("it has a log since it ran first");
            run_in(&self.person, dir(node), log)
        };
        let mut running = start();
        within(RUNS_MAX, "it runs again", || {
            if running.has_ended() && !said(node, before, "node started") {
                assert!(said(node, before, "in use"), "it does not start");
                running = start();
            }
            said(node, before, "node started")
        });
        running
    }
}

impl Deref for Demo {
    type Target = Person;

    fn deref(&self) -> &Person {
        &self.person
    }
}

/// Renews the claims of `bocage_node::ports`, which end when `demo --detach` exits. Without them, another test could
/// take the ports of a node while it is down.
fn reserve_ports(node: &Value) -> Vec<UnixDatagram> {
    let settings = fs::read_to_string(Path::new(dir(node)).join("bocage.toml")).unwrap();
    let reserve = |text: &str| {
        let port = text.split(|it: char| !it.is_ascii_digit()).next()?;
        UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("bocage/port/{port}")).ok()?).ok()
    };
    ["127.0.0.1:", "/tcp/"].into_iter().flat_map(|prefix| settings.split(prefix).skip(1)).filter_map(reserve).collect()
}

fn dir(node: &Value) -> &str {
    node["dir"].as_str().expect("the demo says where each node lives")
}

fn log(node: &Value) -> PathBuf {
    Path::new(dir(node)).join("log")
}

/// Whether a node's log says this, past what it said before.
pub(crate) fn said(node: &Value, before: usize, what: &str) -> bool {
    let text = fs::read_to_string(log(node)).expect("it has a log since it ran first");
    text.get(before..).is_some_and(|text| text.contains(what))
}

/// How much a node's log says.
pub(crate) fn length(node: &Value) -> usize {
    fs::read_to_string(log(node)).expect("it has a log since it ran first").len()
}

/// Where a node is asked.
pub(crate) fn control(node: &Value) -> &str {
    node["control"].as_str().expect("the demo says where its nodes are asked")
}

/// What a request for a host gets through the edge of a node; `None` when it failed.
pub(crate) fn through(node: &Value, host: &str, method: &str, path: &str) -> Option<String> {
    let url = format!("http://{}{path}", node["edge"].as_str().expect("the demo says where its edges listen"));
    let (header, sent) = (format!("Host: {host}"), Instant::now());
    let args =
        ["--silent", "--max-time", "10", "--fail", "-X", method, "-H", &header, "-w", "%{stderr}%{http_code}", &url];
    let output = Command::new("curl").args(args).output().expect("this test needs curl: apt-get install curl");
    let said = super::said(output);
    super::truth::check(node, host, sent, said.err.starts_with(['0', '5']));
    (said.code == 0).then_some(said.out)
}

/// Ends the process of a node as a power cut does. It can be started again: its ports are free.
pub(crate) fn kill(node: &Value) {
    let pid = node["pid"].as_u64().unwrap();
    assert!(Command::new("kill").args(["-9", &pid.to_string()]).status().unwrap().success());
    let free = |port: &str| TcpListener::bind(node[port].as_str().expect("the demo says where it listens")).is_ok();
    within(Duration::from_secs(10), "its ports are free", || free("edge") && free("control"));
}

/// Whether a process runs; a dead one that nobody waited for does not.
pub(crate) fn runs(pid: u64) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|words| !words.is_empty())
}

impl Drop for Demo {
    fn drop(&mut self) {
        if thread::panicking() && self.is_isolated {
            let script = "tail -n 15 demo/*/runner.log; for app in $(bocage apps | awk 'NR > 1 && !/^guestbook/ { print $1 }'); do \
                          for verb in status 'volumes list' logs; do timeout 10 bocage $verb $app 2>&1 | tail -n 30 || true; done; done";
            eprintln!("{}", self.tries(script).out);
        }
        if thread::panicking() {
            for node in self.nodes() {
                let log = PathBuf::from(node["dir"].as_str().unwrap_or_default()).join("log");
                let text = fs::read_to_string(&log).unwrap_or_default();
                let tail: Vec<_> = text.lines().rev().take(15).collect();
                eprintln!("--- {}\n{}", log.display(), tail.into_iter().rev().collect::<Vec<_>>().join("\n"));
            }
        }
        self.person.types(&["demo", "stop", "--dir", self.dir.to_str().unwrap()]);
        self.indices().filter(|_| self.is_isolated).for_each(|node| self.remove_disk(node));
    }
}
