//! Killing, pausing, partitioning and restarting a demo's machines. Nodes are named by their index.
use std::{
    fs::{self, File},
    process::Command,
};

use serde_json::Value;

use super::{
    hedge::Demo,
    nodes::{Running, eventually},
    succeed,
};

pub(crate) const DAEMON: &str = "pid";
pub(crate) const RUNNER: &str = "runner_pid";
pub(crate) const VOLUMES: &str = "volumes_pid";

impl Demo {
    fn record(&self) -> Value {
        serde_json::from_slice(&fs::read(self.dir.join("demo.json")).unwrap()).unwrap()
    }

    pub(crate) fn pid(&self, node: usize, process: &str) -> u64 {
        self.record()["nodes"][node][process].as_u64().expect("the demo runs containers")
    }

    /// A number from `/proc/PID/status`.
    pub(crate) fn process_status(&self, node: usize, process: &str, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid(node, process))).unwrap();
        status.split_once(field).unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
    }

    pub(crate) fn signal(&self, signal: &str, nodes: &[usize], processes: &[&str]) {
        let pids: Vec<_> = nodes.iter().flat_map(|node| processes.iter().map(|it| self.pid(*node, it))).collect();
        succeed(Command::new("kill").args(["-s", signal]).args(pids.iter().map(u64::to_string)));
        if matches!(signal, "KILL" | "TERM") {
            let threads = |pid| fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
            // A process loses its command line before it closes its sockets, and is a zombie only after that.
            let is_dead =
                |pid| fs::read_to_string(format!("/proc/{pid}/stat")).map_or(true, |stat| stat.contains(") Z "));
            eventually("the processes end", || pids.iter().all(|pid| is_dead(*pid) && threads(*pid) <= 1));
        }
    }

    /// Kills a machine and deletes everything but its keys and settings.
    pub(crate) fn burn(&self, node: usize) {
        self.signal("KILL", &[node], &[DAEMON, RUNNER, VOLUMES]);
        bocage_container::clean(self.dir(node).join("runner")).unwrap();
        succeed(
            Command::new("rm")
                .arg("-rf")
                .args(["disk", "content", "blobs", "buckets", "volumes", "runner"])
                .current_dir(self.dir(node)),
        );
    }

    /// Destroys every node, and starts an unrelated mesh. Of the tenant's files, only the key is left.
    pub(crate) fn replace_mesh(&mut self) {
        self.indices().for_each(|node| self.burn(node));
        self.sh("bocage demo stop --dir demo; rm -rf --one-file-system demo data cache");
        self.said = self.ask(&format!("demo --detach --bare --dir demo --operators {}", self.nodes().len()));
    }

    /// Also records the new processes, so that `demo stop` finds them.
    pub(crate) fn restart(&self, node: usize, processes: &[&str]) {
        let (dir, mut record) = (self.field(node, "dir"), self.record());
        for process in processes {
            let (arguments, log) = match *process {
                DAEMON => (format!("node run --dir {dir}"), "log"),
                VOLUMES => (format!("runner volumes --dir {dir}/runner"), "runner.log"),
                _ => (format!("runner --dir {dir}/runner --socket {dir}/runner.sock"), "runner.log"),
            };
            let log = File::options().append(true).open(self.dir(node).join(log)).unwrap();
            let running = Running::spawn(self.shell(&format!("exec bocage {arguments}")), log);
            record["nodes"][node][process] = running.pid().into();
            self.children.lock().unwrap().push(running);
            if *process == VOLUMES {
                let directory = self.dir(node).join("runner");
                eventually("the volume service listens", || bocage_volume::Mounter::has_service(&directory));
            }
        }
        fs::write(self.dir.join("demo.json"), record.to_string()).unwrap();
    }

    /// Separates a node from its peers, but not from clients. Only QUIC is left to the others.
    pub(crate) fn partition(&self, node: usize) {
        assert!(self.is_isolated, "only an isolated demo may change the firewall");
        let port = |node| {
            self.sh(&format!(r"grep -ohP '/tcp/\K\d+' {}/bocage.toml | tail -1", self.field(node, "dir")))
                .trim()
                .to_owned()
        };
        let (own, all) = (port(node), self.indices().map(port).collect::<Vec<_>>().join(", "));
        let rules = format!("udp sport {own} drop; udp dport {own} drop; tcp dport {{ {all} }} drop;");
        self.sh(&format!("nft 'table ip cut {{ chain in {{ type filter hook input priority 0; {rules} }}; }}'"));
    }

    /// Drops all traffic between the nodes.
    pub(crate) fn silence(&self) {
        self.indices().for_each(|node| self.partition(node));
    }

    pub(crate) fn heal(&self) {
        self.sh("nft delete table ip cut");
    }
}
