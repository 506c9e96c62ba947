//! What is remembered of a demo: `demo.json` in its folder, the same document that `--output json` prints; and, beside the
//! demos in the user's cache, which others there are.
use std::{
    fs,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use bocage_api::time::wall;
use bocage_protocol::time::{Timestamp, millis};
use serde::{Deserialize, Serialize};

use crate::{
    failure::{Exit, Failure},
    folders,
};

pub const RUNNER_DIRECTORY: &str = "runner";

/// In a demo's folder.
pub const FILE: &str = "demo.json";

/// A demo.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    pub dir: PathBuf,
    pub nodes: Vec<NodeRecord>,
    pub app: Option<AppRecord>,
    /// The PEM file of its CA. A demo that an older version created has none.
    pub ca: Option<PathBuf>,
    /// The node that led the app's cell when the demo was up.
    #[serde(default)]
    pub leader: Option<String>,
}

/// A node of a demo.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeRecord {
    pub operator: String,
    pub jurisdiction: String,
    pub site: String,
    pub pid: u32,
    /// `None` where this machine cannot run containers.
    pub runner_pid: Option<u32>,
    #[serde(default)]
    pub volumes_pid: Option<u32>,
    pub node_id: String,
    /// `host:port`, for `--node`.
    pub control: String,
    /// `host:port`, for browsers.
    pub edge: String,
    /// `host:port`, for HTTPS.
    pub edge_tls: Option<String>,
    /// `host:port`, over UDP and TCP.
    pub dns: Option<String>,
    pub dir: PathBuf,
}

/// The app of a demo.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AppRecord {
    pub name: String,
    pub host: String,
    pub url: String,
}

impl Record {
    /// The demo in a folder, if there is one.
    pub fn load(dir: &Path) -> Result<Option<Self>, Failure> {
        let path = dir.join(FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Failure::io(path.display(), &error)),
        };
        serde_json::from_str(&text).map(Some).map_err(|error| {
            Failure::new(Exit::Failed, "demo", format!("{}: {error}", path.display()))
                .next("another version may have created this demo; choose another directory with --dir")
        })
    }

    /// With the processes that `demo start-site` has started since.
    pub fn reloaded(&self) -> Self {
        Self::load(&self.dir).ok().flatten().unwrap_or_else(|| self.clone())
    }

    pub fn save(&self) -> Result<(), Failure> {
        let text = serde_json::to_string_pretty(self).expect("a record is plain JSON");
        let path = self.dir.join(FILE);
        bocage_api::durable::write(&path, text).map_err(|error| Failure::io(path.display(), &error))
    }

    /// When it last came up.
    pub fn started(&self) -> Timestamp {
        let saved = fs::metadata(self.dir.join(FILE)).and_then(|file| file.modified()).unwrap_or(UNIX_EPOCH);
        Timestamp(saved.duration_since(UNIX_EPOCH).map_or(0, millis))
    }

    pub fn is_running(&self) -> bool {
        self.nodes.iter().any(NodeRecord::is_alive)
    }
}

impl NodeRecord {
    /// Whether its process is there, and is still this node: pids are used again.
    pub fn is_alive(&self) -> bool {
        runs_in(self.pid, &self.dir)
    }

    pub fn living_volume_service(&self) -> Option<u32> {
        self.volumes_pid.filter(|pid| runs_in(*pid, &self.dir.join(RUNNER_DIRECTORY)))
    }

    pub fn living_runner(&self) -> Option<u32> {
        self.runner_pid.filter(|pid| runs_in(*pid, &self.dir.join(RUNNER_DIRECTORY)))
    }
}

pub fn runs_in(pid: u32, dir: &Path) -> bool {
    let told = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    told.split(|byte| *byte == 0).any(|word| word == dir.as_os_str().as_encoded_bytes())
}

/// Remembers a demo that is not in the cache itself.
pub fn remember(dir: &Path) {
    let Ok(demos) = folders::demos() else { return };
    if dir.starts_with(demos.canonicalize().as_ref().unwrap_or(&demos)) {
        return;
    }
    // Forgetting it costs a default: no reason to fail.
    let _ = fs::create_dir_all(&demos);
    let _ = fs::write(demos.join(wall().0.to_string()), dir.as_os_str().as_encoded_bytes());
}

/// Known demos, newest first.
fn known() -> Vec<Record> {
    let Some(entries) = folders::demos().ok().and_then(|demos| fs::read_dir(demos).ok()) else { return Vec::new() };
    let mut paths: Vec<_> = entries.filter_map(|entry| entry.ok().map(|entry| entry.path())).collect();
    paths.sort_unstable();
    let dir_of = |path: PathBuf| {
        if path.is_dir() { Some(path) } else { fs::read_to_string(path).ok().map(PathBuf::from) }
    };
    paths.into_iter().rev().filter_map(dir_of).filter_map(|dir| Record::load(&dir).ok().flatten()).collect()
}

/// The newest demo of which a node runs.
pub fn newest_running() -> Option<Record> {
    known().into_iter().find(Record::is_running)
}

/// The folder of the demo node with this control address.
pub fn folder_of(control: &str) -> Option<PathBuf> {
    let running = known().into_iter().filter(Record::is_running);
    running.flat_map(|demo| demo.nodes).find(|node| node.control == control).map(|node| node.dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pid_that_another_program_has_now_is_no_node() {
        let node = NodeRecord {
            edge_tls: None,
            dns: None,
            runner_pid: None,
            volumes_pid: None,
            operator: "alder".into(),
            jurisdiction: "FR".into(),
            site: "paris".into(),
            pid: std::process::id(),
            node_id: String::new(),
            control: String::new(),
            edge: String::new(),
            dir: PathBuf::from("/no/such/folder"),
        };
        assert!(!node.is_alive());
    }

    #[test]
    fn a_demo_reads_back_with_its_names_as_promised() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Record::load(dir.path()).unwrap().is_none());
        let app = AppRecord { name: "guestbook".into(), host: "h".into(), url: "u".into() };
        let record = Record { dir: dir.path().to_owned(), nodes: Vec::new(), app: Some(app), ca: None, leader: None };
        record.save().unwrap();
        let text = fs::read_to_string(dir.path().join(FILE)).unwrap();
        for name in ["\"dir\"", "\"nodes\"", "\"app\"", "\"name\"", "\"host\"", "\"url\""] {
            assert!(text.contains(name), "{text}");
        }
        assert!(!Record::load(dir.path()).unwrap().unwrap().is_running());
    }
}
