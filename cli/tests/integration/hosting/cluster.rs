//! A demo whose machines can be killed, paused, partitioned and started again. Nodes are named by their index.

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    net::TcpStream,
    path::PathBuf,
    process::{Command, Stdio},
    sync::Mutex,
    time::Duration,
};

use serde_json::Value;

use super::{Process, run};
use crate::common::{
    Person, Said,
    hedge::{self, Demo},
    nodes::{eventually, within},
    said,
};

pub(super) const REGISTRY: &str = "127.0.0.1:5000";
pub(super) const PATIENCE: Duration = Duration::from_mins(3);
pub(super) const DAEMON: &str = "pid";
pub(super) const RUNNER: &str = "runner_pid";

pub(super) struct Cluster {
    pub(super) demo: Demo,
    restarted: Mutex<Vec<Process>>,
}

impl Cluster {
    pub(super) fn start(nodes: usize) -> Self {
        // SAFETY: only this thread's network namespace changes, not its file descriptor table.
        unsafe { rustix::thread::unshare_unsafe(rustix::thread::UnshareFlags::NEWNET) }.expect("this test needs root");
        run(Command::new("ip").args(["link", "set", "lo", "up"]));
        let person = Person::who_says("BOCAGE_REGISTRY_MIRROR", REGISTRY);
        Self { demo: Demo::of(person, "demo", &["--operators", &nodes.to_string()]), restarted: Mutex::default() }
    }

    pub(super) fn nodes(&self) -> std::ops::Range<usize> {
        0..self.demo.nodes().len()
    }

    pub(super) fn field(&self, node: usize, name: &str) -> &str {
        self.demo.nodes()[node][name].as_str().unwrap()
    }

    pub(super) fn dir(&self, node: usize) -> PathBuf {
        self.field(node, "dir").into()
    }

    pub(super) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        self.demo.person.has(name, text);
    }

    /// A shell in the tenant's home, with `bocage` on its path and the repository in `$ROOT`.
    pub(super) fn shell(&self, script: &str) -> Command {
        let (bocage, mut shell) = (self.demo.person.command(&[]), Command::new("bash"));
        for (name, value) in bocage.get_envs() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        let binaries = PathBuf::from(bocage.get_program()).with_file_name("");
        shell
            .env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()))
            .env("ROOT", crate::common::root());
        shell.current_dir(self.demo.person.home.path()).stdin(Stdio::null()).args(["-eo", "pipefail", "-c", script]);
        shell
    }

    pub(super) fn sh(&self, script: &str) -> String {
        run(&mut self.shell(script))
    }

    pub(super) fn tries(&self, script: &str) -> Said {
        said(self.shell(script).output().unwrap())
    }

    /// `Null` if the command fails.
    pub(super) fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.tries(&format!("bocage -o json {arguments}")).out).unwrap_or_default()
    }

    /// Runs a command that prints an app's URL, and returns the hostname.
    pub(super) fn live(&self, script: &str) -> String {
        self.sh(script).split(['/', ':']).nth(3).unwrap().to_owned()
    }

    /// Serves an image under each of these short names.
    pub(super) fn registry(&self, image: &str, names: &[&str]) -> Process {
        let storage = self.demo.person.path("registry");
        self.write(
            "registry.yml",
            format!(
                "version: 0.1\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: '{REGISTRY}'}}",
                storage.display()
            ),
        );
        let registry = Process(self.shell("exec docker-registry serve registry.yml &>registry.log").spawn().unwrap());
        eventually("the registry listens", || TcpStream::connect(REGISTRY).is_ok());
        for name in names {
            self.sh(&format!("skopeo copy -q --dest-tls-verify=false {image} docker://{REGISTRY}/library/{name}"));
        }
        registry
    }

    /// The body of a 200 response, or else what happened.
    pub(super) fn request(&self, node: usize, host: &str, line: &str, seconds: u64) -> Result<String, String> {
        let mut response = String::new();
        TcpStream::connect(self.field(node, "edge"))
            .and_then(|mut stream| {
                stream.set_read_timeout(Some(Duration::from_secs(seconds)))?;
                stream.write_all(format!("{line} HTTP/1.0\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n").as_bytes())?;
                stream.read_to_string(&mut response)
            })
            .map_err(|error| error.to_string())?;
        let body = response.split_once("\r\n\r\n").filter(|(head, _)| head.split(' ').nth(1) == Some("200"));
        body.map(|(_, body)| body.trim_end().to_owned()).ok_or(response)
    }

    pub(super) fn get(&self, node: usize, host: &str, path: &str) -> Result<String, String> {
        self.request(node, host, &format!("GET {path}"), 90)
    }

    pub(super) fn await_page(&self, node: usize, host: &str, path: &str, text: &str) {
        within(PATIENCE, &format!("{path} is {text:?}"), || self.get(node, host, path).as_deref() == Ok(text));
    }

    /// The node of the app's newest running instance.
    pub(super) fn host_of(&self, app: &str) -> usize {
        let mut host = None;
        within(PATIENCE, "an instance runs", || {
            let status = self.json(&format!("status {app}"));
            let running =
                status["instances"].as_array().and_then(|all| all.iter().rfind(|it| it["state"] == "running"));
            host = running.and_then(|it| self.nodes().find(|node| it["node_id"] == self.field(*node, "node_id")));
            host.is_some()
        });
        host.unwrap()
    }

    /// Waits until the app's cell and volumes each have three voters that are up to date.
    pub(super) fn await_three_copies(&self, app: &str) {
        let are_three = |replicas: &Value, is_current: fn(&Value) -> bool| {
            replicas
                .as_array()
                .is_some_and(|all| all.len() == 3 && all.iter().all(|it| it["role"] != "learner" && is_current(it)))
        };
        within(PATIENCE, "there are three copies", || {
            std::thread::sleep(Duration::from_millis(400));
            are_three(&self.json(&format!("volumes list {app}"))["replicas"], |it| it["current"] == true)
                && are_three(&self.json(&format!("status {app}"))["cells"][0]["replicas"], |it| {
                    it["applied"].as_u64() > Some(0)
                })
        });
    }

    fn record(&self) -> Value {
        serde_json::from_slice(&fs::read(self.demo.dir.join("demo.json")).unwrap()).unwrap()
    }

    pub(super) fn pid(&self, node: usize, process: &str) -> u64 {
        self.record()["nodes"][node][process].as_u64().expect("the demo runs containers")
    }

    /// A number from `/proc/PID/status`.
    pub(super) fn process_status(&self, node: usize, process: &str, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid(node, process))).unwrap();
        status.split_once(field).unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
    }

    pub(super) fn signal(&self, signal: &str, nodes: &[usize], processes: &[&str]) {
        let pids: Vec<_> = nodes.iter().flat_map(|node| processes.iter().map(|it| self.pid(*node, it))).collect();
        run(Command::new("kill").args(["-s", signal]).args(pids.iter().map(u64::to_string)));
        if matches!(signal, "KILL" | "TERM") {
            let threads = |pid| fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
            eventually("the processes end", || pids.iter().all(|pid| !hedge::runs(*pid) && threads(*pid) <= 1));
        }
    }

    /// Kills a machine and deletes everything but its keys and settings.
    pub(super) fn burn(&self, node: usize) {
        self.signal("KILL", &[node], &[DAEMON, RUNNER]);
        bocage_container::clean(self.dir(node).join("runner")).unwrap();
        run(Command::new("rm")
            .arg("-rf")
            .args(["disk", "content", "blobs", "buckets", "volumes", "runner"])
            .current_dir(self.dir(node)));
    }

    /// Also records the new processes, so that `demo stop` finds them.
    pub(super) fn restart(&self, node: usize, processes: &[&str]) {
        let (dir, mut record) = (self.field(node, "dir"), self.record());
        for process in processes {
            let (arguments, log) = match *process {
                DAEMON => (format!("node run --dir {dir}"), "log"),
                _ => (format!("runner --dir {dir}/runner --socket {dir}/runner.sock"), "runner.log"),
            };
            let log = File::options().append(true).open(self.dir(node).join(log)).unwrap();
            let child =
                self.shell(&format!("exec bocage {arguments}")).stdout(Stdio::null()).stderr(log).spawn().unwrap();
            record["nodes"][node][process] = child.id().into();
            self.restarted.lock().unwrap().push(Process(child));
        }
        fs::write(self.demo.dir.join("demo.json"), record.to_string()).unwrap();
    }

    /// Separates a node from its peers, but not from clients. Only QUIC is left to the others.
    pub(super) fn partition(&self, node: usize) {
        let port = |node| {
            self.sh(&format!(r"grep -ohP '/tcp/\K\d+' {}/bocage.toml | tail -1", self.field(node, "dir")))
                .trim()
                .to_owned()
        };
        let (own, all) = (port(node), self.nodes().map(port).collect::<Vec<_>>().join(", "));
        let rules = format!("udp sport {own} drop; udp dport {own} drop; tcp dport {{ {all} }} drop;");
        self.sh(&format!("nft 'table ip cut {{ chain in {{ type filter hook input priority 0; {rules} }}; }}'"));
    }

    pub(super) fn heal(&self) {
        self.sh("nft delete table ip cut");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let script = "tail -n 15 demo/*/runner.log; for app in $(bocage apps | awk 'NR > 1 && !/^guestbook/ { print $1 }'); do \
                          for verb in status 'volumes list' logs; do timeout 10 bocage $verb $app 2>&1 | tail -n 30 || true; done; done";
            eprintln!("{}", self.tries(script).out);
        }
    }
}
