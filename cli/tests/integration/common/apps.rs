//! Deploying apps to a demo and watching them. Nodes are named by their index.
use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{
    hedge::{Demo, REGISTRY},
    nodes::{PATIENCE, Process, eventually, within},
};

impl Demo {
    /// Runs a command that prints an app's URL, and returns the hostname.
    pub(crate) fn live(&self, script: &str) -> String {
        self.sh(script).split(['/', ':']).nth(3).unwrap().to_owned()
    }

    /// Serves an image under each of these short names.
    pub(crate) fn registry(&self, image: &str, names: &[&str]) -> Process {
        let storage = self.path("registry");
        self.has(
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
    pub(crate) fn request(&self, node: usize, host: &str, line: &str, seconds: u64) -> Result<String, String> {
        let (mut response, sent) = (String::new(), Instant::now());
        let read = TcpStream::connect(self.field(node, "edge")).and_then(|mut stream| {
            stream.set_read_timeout(Some(Duration::from_secs(seconds)))?;
            stream.write_all(format!("{line} HTTP/1.0\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n").as_bytes())?;
            stream.read_to_string(&mut response)
        });
        super::truth::check(
            &self.nodes()[node],
            host,
            sent,
            response.split(' ').nth(1).is_none_or(|status| status.starts_with('5')),
        );
        read.map_err(|error| error.to_string())?;
        let body = response.split_once("\r\n\r\n").filter(|(head, _)| head.split(' ').nth(1) == Some("200"));
        body.map(|(_, body)| body.trim_end().to_owned()).ok_or(response)
    }

    pub(crate) fn get(&self, node: usize, host: &str, path: &str) -> Result<String, String> {
        self.request(node, host, &format!("GET {path}"), 90)
    }

    pub(crate) fn await_page(&self, node: usize, host: &str, path: &str, text: &str) {
        within(PATIENCE, &format!("{path} is {text:?}"), || self.get(node, host, path).as_deref() == Ok(text));
    }

    /// The node of the app's newest running instance.
    pub(crate) fn host_of(&self, app: &str) -> usize {
        let mut host = None;
        within(PATIENCE, "an instance runs", || {
            let status = self.json(&format!("status {app}"));
            let running =
                status["instances"].as_array().and_then(|all| all.iter().rfind(|it| it["state"] == "running"));
            host = running.and_then(|it| self.indices().find(|node| it["node_id"] == self.field(*node, "node_id")));
            host.is_some()
        });
        host.unwrap()
    }

    /// The nodes of the app's voters or learners.
    pub(crate) fn members(&self, app: &str, role: &str) -> Vec<usize> {
        let status = self.json(&format!("status {app}"));
        let replicas =
            || status["cells"][0]["replicas"].as_array().into_iter().flatten().filter(|it| it["role"] == role);
        self.indices().filter(|node| replicas().any(|it| it["node_id"] == self.field(*node, "node_id"))).collect()
    }

    /// Waits until a command prints the text.
    pub(crate) fn await_output(&self, script: &str, text: &str) {
        let began = Instant::now();
        loop {
            let said = self.tries(&format!("sleep 0.4; {script}"));
            if said.out.contains(text) {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "{script} never printed {text:?}:\n{}{}", said.out, said.err);
        }
    }

    /// Waits until the app's cell and volumes each have three voters that are up to date.
    pub(crate) fn await_three_copies(&self, app: &str) {
        self.await_repair(app);
        let events = self.sh(&format!("bocage events {app}"));
        let alarms = ["of the volumes, and is to be replaced", "of the volumes differ"];
        assert!(!alarms.iter().any(|it| events.contains(it)), "honest replicas disagree: {events}");
    }

    /// The same for an app whose replicas may have disagreed.
    pub(crate) fn await_repair(&self, app: &str) {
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
}
