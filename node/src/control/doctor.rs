//! How a node is: how each peer is reached, why not better, what to do; its clock, certificate and disk. What is wrong is
//! judged here, purely, from what the machine and this machine say.
use std::{collections::BTreeMap, path::Path, time::Duration};

use bocage_protocol::{
    command::NodeStatus,
    io::Over,
    reach::{LinkShown, Nat, Odd, Openness, ReachShown},
    time::Timestamp,
};
use bocage_task::internal::Failures;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A clock this far off its peers' median is worth a word: statements are ordered by wall time.
const CLOCK_OFF: Duration = Duration::from_secs(1);
/// Beyond this the node signs nothing: `reach` says so itself.
const CLOCK_WRONG: Duration = Duration::from_secs(30);
/// A certificate that ends so soon is worth a word.
const EXPIRES_SOON: Duration = Duration::from_hours(30 * 24);
/// Less free disk than this is worth a word: the store and a component or two need it.
const DISK_LOW_BYTES: u64 = 1 << 30;
/// A task that has failed within this time is a problem, and afterwards a warning. It exceeds the longest back-off.
const TASK_RECOVERS_AFTER: Duration = Duration::from_mins(5);

/// A diagnosis of the answering node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// The node's id.
    pub node_id: String,
    /// Whether others can dial it: `announced`, `tested`, `closed`, `unknown` or `local`.
    pub openness: String,
    /// Its NAT: `none`, `steady` (hole punching works), `shifting` (it does not) or `unknown`.
    pub nat: String,
    /// The addresses that it announces, in order of preference.
    pub announced: Vec<String>,
    /// Its addresses as peers observe them.
    pub seen: Vec<String>,
    /// Nodes that relay for it.
    pub relays: Vec<String>,
    /// Null if it is not a relay.
    pub relaying: Option<Relaying>,
    /// Its clock minus the median of its peers' clocks, in milliseconds.
    pub clock_off_ms: i64,
    /// When its certificate expires, in milliseconds since the Unix epoch.
    pub certificate_expires_ms: u64,
    /// Free space in its data directory. Null if unknown.
    pub disk_free_bytes: Option<u64>,
    /// What the container runner provides. Null if none is configured.
    #[serde(default)]
    pub runner: Option<String>,
    /// Peers that it is connected to or needs to reach.
    pub peers: Vec<Reached>,
    /// Problems and warnings, the most serious first.
    pub findings: Vec<Finding>,
}

/// A diagnosis with all fields.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullHealth {
    #[serde(flatten)]
    pub health: Health,
    /// The ports that it uses for public TCP. Null if its operator does not allow that.
    pub public_tcp: Option<String>,
}

/// The traffic that a node relays for others.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Relaying {
    /// The number of open circuits.
    pub circuits: i64,
    /// Bytes relayed since the node started.
    pub bytes: u64,
}

/// How one peer is reached.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Reached {
    /// The peer's node id.
    pub node_id: String,
    /// The operator's name. Null if the peer has not completed a handshake.
    pub operator: Option<String>,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: Option<String>,
    /// The node's site: a location that can fail as a unit.
    pub site: Option<String>,
    /// `quic`, `tcp`, `relay` or `none`.
    pub path: String,
    /// The node that carries the link, if it is relayed.
    pub relay: Option<String>,
    /// The measured round-trip time, in microseconds.
    pub round_trip_us: Option<u64>,
    /// Its clock minus this node's, in milliseconds.
    pub clock_off_ms: Option<i64>,
    /// Why no better path is in use.
    pub why: Option<String>,
    /// The suggested fix.
    pub advice: Option<String>,
}

/// A problem or a warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// True for a problem that keeps the node from working, false for a warning.
    pub wrong: bool,
    /// A description, for people.
    pub what: String,
    /// The suggested fix.
    pub advice: String,
}

/// What the machine around the node says.
#[derive(Clone, Debug)]
pub(super) struct Around {
    pub(super) now: Timestamp,
    pub(super) certificate_expires: Timestamp,
    pub(super) disk_free_bytes: Option<u64>,
    pub(super) relaying: Option<Relaying>,
    pub(super) checkup: Checkup,
    /// Settings that do not fit the machine, each with its advice.
    pub(super) mismatches: Vec<(String, &'static str)>,
}

/// The node's membership, conditions and runner.
#[derive(Clone, Debug, Default)]
pub(super) struct Checkup {
    /// The mesh has no other node to connect to.
    pub(super) is_alone: bool,
    pub(super) is_outsider: bool,
    pub(super) lacks_quota: bool,
    pub(super) warnings: Vec<(&'static str, &'static str)>,
    pub(super) runner: Option<Result<bocage_container::Info, String>>,
    /// What is wrong with it.
    pub(super) volume_service: Option<&'static str>,
    pub(super) volume_problems: Vec<String>,
    /// What the apps on this node have proven about it.
    pub(super) faults: Vec<String>,
    /// Problems with mail and the sign-up page, each with its advice.
    pub(super) customers: Vec<(String, &'static str)>,
    /// The same for public TCP.
    pub(super) tcp: Vec<(String, &'static str)>,
    /// The same for the room to fail over.
    pub(super) reserves: Vec<(String, &'static str)>,
    /// About its apps, its offer and the runner's disk.
    pub(super) hosting: Vec<crate::hoster::findings::Finding>,
    /// Of the daemon's background tasks, by name.
    pub(super) task_failures: BTreeMap<&'static str, Failures>,
}

impl Checkup {
    /// `is_public` is false for a demo, which is sound without quotas and containers.
    fn report(&self, is_public: bool, find: &mut impl FnMut(bool, String, &str)) {
        if self.is_outsider {
            let what = "this node's operator is not a member of the mesh";
            find(true, what.into(), "ask the electors to vote: bocage operator requests");
        }
        if self.lacks_quota && is_public {
            let what = "there is no default quota, so one tenant can reserve the whole offer";
            find(false, what.into(), "set one: bocage tenant quota --default --share 60%");
        }
        for (what, advice) in self.customers.iter().chain(&self.tcp).chain(&self.reserves) {
            find(false, what.clone(), advice);
        }
        for &(what, advice) in &self.warnings {
            find(false, what.into(), advice);
        }
        match &self.runner {
            Some(Ok(info)) => {
                for warning in &info.warnings {
                    find(false, format!("runner: {warning}"), "fix it, then check again: bocage runner --check");
                }
            }
            Some(Err(error)) => find(
                is_public,
                format!("the runner is unavailable: {}", error.lines().next().unwrap_or("")),
                "start it (systemctl enable --now bocage-runner), or remove [runner] from bocage.toml",
            ),
            None => {}
        }
        if let Some(problem) = self.volume_service {
            let advice = "start it (systemctl restart bocage-volumes), and read its log or the runner's";
            find(true, format!("the volume service {problem}, so this node's volume replicas are offline"), advice);
        }
        for fault in &self.faults {
            find(true, fault.clone(), "check its disk, and never start it from an older copy of its directory");
        }
        for problem in &self.volume_problems {
            find(true, format!("a volume replica is out of service: {problem}"), "check the runner's disk and log");
        }
        for (is_problem, what, advice) in &self.hosting {
            find(*is_problem, what.clone(), advice);
        }
        for (task, Failures { count, last }) in &self.task_failures {
            let Some(ago) = last.map(|last| last.elapsed()) else { continue };
            let times = if *count == 1 { "once,".into() } else { format!("{count} times, most recently") };
            let what =
                format!("the background task \"{task}\" has failed and restarted {times} {} s ago", ago.as_secs());
            let advice = "this is a bug: report it with the panic from the node's log (journalctl -u bocage)";
            find(ago < TASK_RECOVERS_AFTER, what, advice);
        }
    }

    fn runner(&self) -> Option<String> {
        let Ok(info) = self.runner.as_ref()? else { return Some("unavailable".into()) };
        let rootless = if info.rootless { "rootless " } else { "" };
        let volumes = if info.volumes && self.volume_service.is_none() { "with" } else { "without" };
        Some(format!("{rootless}{} containers, {volumes} volumes", info.architecture))
    }
}

/// Free bytes where a folder is.
pub(super) fn disk_free_bytes(folder: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(folder).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

impl Health {
    pub(super) fn of(status: &NodeStatus, reach: ReachShown, around: Around) -> Self {
        let findings = findings(status, &reach, &around);
        let text = |nodes: Vec<bocage_protocol::id::NodeId>| nodes.iter().map(ToString::to_string).collect();
        Self {
            node_id: status.node.to_string(),
            openness: match reach.openness {
                Openness::Announced => "announced",
                Openness::Tested(_) => "tested",
                Openness::Closed => "closed",
                Openness::Unknown => "unknown",
                Openness::Local => "local",
            }
            .into(),
            nat: match reach.nat {
                Nat::None => "none",
                Nat::Steady => "steady",
                Nat::Shifting => "shifting",
                Nat::Unknown => "unknown",
            }
            .into(),
            announced: reach.announced,
            seen: reach.seen,
            relays: text(reach.relays),
            relaying: around.relaying,
            clock_off_ms: status.clock_off_ms,
            certificate_expires_ms: around.certificate_expires.0,
            disk_free_bytes: around.disk_free_bytes,
            runner: around.checkup.runner(),
            peers: reach.links.into_iter().map(Reached::of).collect(),
            findings,
        }
    }
}

impl Reached {
    fn of(link: LinkShown) -> Self {
        let (path, relay) = match link.over {
            Some(Over::Quic) => ("quic", None),
            Some(Over::Tcp) => ("tcp", None),
            Some(Over::Relay(relay)) => ("relay", Some(relay.to_string())),
            None => ("none", None),
        };
        let (operator, jurisdiction, site) = match link.place {
            Some((operator, jurisdiction, site)) => {
                (Some(operator), Some(jurisdiction.to_string()), Some(site.to_string()))
            }
            None => (None, None, None),
        };
        Self {
            node_id: link.node.to_string(),
            operator,
            jurisdiction,
            site,
            path: path.into(),
            relay,
            round_trip_us: link.round_trip.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)),
            clock_off_ms: link.clock_off_ms,
            why: link.why,
            advice: link.advice,
        }
    }
}

fn findings(status: &NodeStatus, reach: &ReachShown, around: &Around) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut find = |wrong: bool, what: String, advice: &str| found.push(Finding { wrong, what, advice: advice.into() });
    if let Some(fault) = &status.disk {
        find(true, format!("the disk failed: {fault}"), "repair or replace it, then restart the node");
    }
    if around.certificate_expires <= around.now {
        find(
            true,
            "the certificate has expired: peers reject this node".into(),
            "ask its operator to run bocage node renew",
        );
    } else if around.certificate_expires <= around.now + EXPIRES_SOON {
        let days = around.certificate_expires.since(around.now).as_secs() / (24 * 3_600);
        find(
            false,
            format!("the certificate expires in {days} days"),
            "ask its operator to run bocage node renew before then",
        );
    }
    let off = Duration::from_millis(status.clock_off_ms.unsigned_abs());
    if off > CLOCK_OFF {
        let way = if status.clock_off_ms > 0 { "ahead of" } else { "behind" };
        let what = format!("the clock is {} ms {way} its peers'", off.as_millis());
        find(off > CLOCK_WRONG, what, "enable NTP: timedatectl set-ntp true");
    }
    if let Some(free) = around.disk_free_bytes.filter(|free| *free < DISK_LOW_BYTES) {
        let what = format!("{} MiB are free on its disk", free >> 20);
        find(free < DISK_LOW_BYTES / 16, what, "free disk space, or lower the offer: bocage offer set");
    }
    // A demo's nodes overcommit on purpose.
    for (what, advice) in around.mismatches.iter().filter(|_| reach.openness != Openness::Local) {
        find(false, what.clone(), advice);
    }
    around.checkup.report(reach.openness != Openness::Local, &mut find);
    if !around.checkup.is_alone && !reach.links.iter().any(|link| link.over.is_some()) {
        find(
            true,
            "no peer is connected".into(),
            "allow outbound UDP and TCP, and list a running member in mesh.bootstrap. If another operator's log says \
             that it has rejected this node, it also says why",
        );
    }
    if let Some(addresses) = &status.keys.double {
        find(
            true,
            format!("another process runs with this node's key, at {}", addresses.join(", ")),
            "stop one of them and recreate it with bocage node init; never copy a node's directory",
        );
    }
    if status.keys.contradicted.iter().any(|one| one.barred && one.node == status.node) {
        find(
            true,
            "this node signed conflicting statements: it gets no new voters or leases".into(),
            "if its directory was copied or rolled back, stop the duplicate and recreate it with bocage node init; \
             then run bocage keys resolve",
        );
    }
    if let Some(why) = &status.keys.void {
        find(true, format!("the certificate is no longer valid: {why}"), "ask its operator to run bocage node renew");
    }
    for Odd { peer, says, usual } in &reach.odd {
        find(
            false,
            format!("node {} reports this node's address as {says}; other peers report {usual}", peer.short()),
            "the report is ignored: that node is faulty or uses another route; ask its operator",
        );
    }
    if let Some(advice) = reach.advice.as_ref().filter(|_| !around.checkup.is_alone) {
        let what = match reach.openness {
            Openness::Closed => "peers cannot dial this node: it is only reachable through relays or hole punching",
            Openness::Announced | Openness::Tested(_) | Openness::Unknown | Openness::Local => {
                "no inbound connection from another network yet"
            }
        };
        find(false, what.into(), advice);
    }
    found.sort_by_key(|finding| !finding.wrong);
    found
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{
        away::AwayShown,
        command::KeysShown,
        id::{NodeId, OperatorId},
        resources::Site,
    };

    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000_000_000);

    fn status() -> NodeStatus {
        NodeStatus {
            node: NodeId([1; 32]),
            operator: OperatorId([2; 32]),
            operator_name: "alder".into(),
            jurisdiction: "FR".parse().unwrap(),
            site: Site("rennes".into()),
            offer: None,
            peers: Vec::new(),
            known_nodes: 2,
            records: 2,
            cells: 0,
            resting: 0,
            leases: 0,
            away: AwayShown::default(),
            to_hand_over: 0,
            draining: None,
            disk: None,
            neighbours: 1,
            addresses: Vec::new(),
            turned_away: None,
            last_clock_ms: None,
            clock_off_ms: 0,
            keys: KeysShown::default(),
        }
    }

    fn reach() -> ReachShown {
        let link = LinkShown {
            node: NodeId([3; 32]),
            place: None,
            over: Some(Over::Relay(NodeId([4; 32]))),
            round_trip: None,
            clock_off_ms: Some(3),
            why: Some("its own addresses do not answer".into()),
            advice: Some("forward UDP port 4001".into()),
        };
        ReachShown {
            openness: Openness::Tested(2),
            nat: Nat::Steady,
            announced: Vec::new(),
            seen: Vec::new(),
            odd: Vec::new(),
            relays: Vec::new(),
            offers_relay: false,
            advice: None,
            links: vec![link],
        }
    }

    fn around() -> Around {
        Around {
            now: NOW,
            certificate_expires: NOW + 2 * EXPIRES_SOON,
            disk_free_bytes: Some(64 << 30),
            relaying: None,
            checkup: Checkup::default(),
            mismatches: Vec::new(),
        }
    }

    #[test]
    fn a_sound_node_has_no_findings_and_a_relayed_peer_says_by_whom_and_why() {
        let health = Health::of(&status(), reach(), around());
        assert_eq!(health.findings, []);
        let peer = &health.peers[0];
        assert_eq!((peer.path.as_str(), peer.relay.clone()), ("relay", Some(NodeId([4; 32]).to_string())));
        assert!(peer.why.is_some() && peer.advice.is_some());
    }

    #[test]
    fn a_clock_ten_minutes_off_and_an_expired_certificate_are_wrong_and_come_before_what_could_be_better() {
        let status = NodeStatus { clock_off_ms: -600_000, ..status() };
        let around = Around { certificate_expires: NOW, disk_free_bytes: Some(512 << 20), ..around() };
        let findings = Health::of(&status, reach(), around).findings;
        let wrong: Vec<bool> = findings.iter().map(|finding| finding.wrong).collect();
        assert_eq!(wrong, [true, true, false]);
        assert!(findings.iter().any(|finding| finding.what.contains("600000 ms behind")), "{findings:?}");
    }

    #[test]
    fn a_second_process_with_its_key_is_wrong_and_a_relay_that_lies_about_its_address_is_named() {
        let keys = KeysShown { double: Some(vec!["/ip4/192.0.2.7/udp/4001/quic-v1".into()]), ..KeysShown::default() };
        let (says, usual) = ("/ip4/192.0.2.9/udp/9/quic-v1".to_owned(), "/ip4/192.0.2.1/udp/4001/quic-v1".to_owned());
        let odd = vec![Odd { peer: NodeId([4; 32]), says, usual }];
        let findings = Health::of(&NodeStatus { keys, ..status() }, ReachShown { odd, ..reach() }, around()).findings;
        assert!(findings[0].wrong && findings[0].what.contains("192.0.2.7"), "{findings:?}");
        assert!(findings[0].advice.contains("stop one of them"), "{findings:?}");
        assert!(!findings[1].wrong && findings[1].what.contains("192.0.2.9"), "{findings:?}");
    }

    #[test]
    fn only_a_task_that_has_failed_is_named() {
        let failed = Failures { count: 3, last: Some(std::time::Instant::now()) };
        let task_failures = [("backups", failed), ("billing", Failures::default())].into();
        let around = Around { checkup: Checkup { task_failures, ..Checkup::default() }, ..around() };
        let findings = Health::of(&status(), reach(), around).findings;
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert!(findings[0].wrong && findings[0].what.contains("\"backups\" has failed and restarted 3 times"));
    }

    #[test]
    fn a_node_without_any_link_is_told_so() {
        let reach = ReachShown { links: Vec::new(), ..reach() };
        let findings = Health::of(&status(), reach, around()).findings;
        assert!(findings[0].wrong && findings[0].what.contains("no peer"), "{findings:?}");
    }
}
