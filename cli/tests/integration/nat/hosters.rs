//! Hosters who have never met, each an operator of his own with a node on a machine of the small internet.
use std::time::{Duration, Instant};

use bocage_node::{
    control::doctor::{Health, Reached},
    keyfile::{KeyFile, Kind},
    settings::{Folder, ListenSettings, MeshSettings, NodeSettings, OfferSettings, RelaySettings, Settings, wall},
    transport::peer_of,
};
use bocage_protocol::{identity::Founding, resources::Site};

use crate::common::{hoster::Hoster, network::Host};

const MESH_PORT: u16 = 4001;
const EDGE_PORT: u16 = 8080;

/// What a hoster brings.
pub(super) struct Plan {
    pub(super) name: &'static str,
    pub(super) jurisdiction: &'static str,
    pub(super) host: Host,
    /// Relays for others and is dialled first; offers nothing else.
    pub(super) relay: bool,
}

/// Everybody's folders, made; nobody runs yet.
pub(super) fn found(plans: Vec<Plan>) -> Vec<Hoster> {
    let now = wall();
    let operators: Vec<KeyFile> = plans.iter().map(|plan| KeyFile::generate(Kind::Operator, plan.name, now)).collect();
    let founding = Founding {
        name: "nat".into(),
        operators: operators.iter().map(|operator| operator.genesis().expect("an operator")).collect(),
        founded: now,
    };
    let mut bootstrap = Vec::new();
    let mut hosters = Vec::new();
    for (plan, operator) in plans.into_iter().zip(&operators) {
        let mesh = vec![format!("/ip4/0.0.0.0/udp/{MESH_PORT}/quic-v1"), format!("/ip4/0.0.0.0/tcp/{MESH_PORT}")];
        let at = format!("/ip4/{}/udp/{MESH_PORT}/quic-v1", plan.host.ip);
        let announce = if plan.relay { vec![at.clone()] } else { Vec::new() };
        let settings = Settings {
            mesh: MeshSettings {
                id: Some(founding.mesh()),
                zone: "localhost".into(),
                bootstrap: bootstrap.clone(),
                wire_newest: None,
            },
            node: NodeSettings {
                jurisdiction: plan.jurisdiction.parse().expect("a jurisdiction"),
                site: Site(plan.name.to_owned()),
                domains: Vec::new(),
            },
            listen: ListenSettings {
                mesh,
                announce,
                edge: ([127, 0, 0, 1], EDGE_PORT).into(),
                control: ([127, 0, 0, 1], EDGE_PORT + 1).into(),
                mdns: false,
            },
            offer: (!plan.relay).then(|| OfferSettings {
                cpu_millis: 2_000,
                memory_mib: 1_024,
                disk_gib: 10,
                currency: "EUR".parse().expect("a currency"),
                cpu_core_month: 400,
                memory_gib_month: 100,
                disk_gib_month: 5,
            }),
            relay: plan.relay.then_some(RelaySettings {
                offer: true,
                bytes_per_second_max: 8 << 20,
                peer_bytes_per_second_max: None,
            }),
        };
        let mut hoster = Hoster::on(plan.host, plan.name);
        hoster.dir = Some("n");
        let node = Folder::create(&hoster.path("n"), &settings, operator, now).expect("a folder");
        if plan.relay {
            bootstrap.push(format!("{at}/p2p/{}", peer_of(node).expect("a key")));
        }
        hosters.push(hoster);
    }
    hosters
}

impl Hoster {
    pub(super) fn starts(&mut self) {
        let default = "info,bocage_node::transport=debug,libp2p_dcutr=debug,libp2p_relay=debug";
        let filter = std::env::var("BOCAGE_LOG").unwrap_or_else(|_| default.into());
        self.spawn(&format!("env BOCAGE_LOG='{filter}' bocage node run --dir n"));
    }

    pub(super) fn id(&self) -> String {
        Folder::certificate(&self.file("")).unwrap().verify().unwrap().node.to_string()
    }

    /// What `bocage doctor` says; nothing while the node does not answer.
    pub(super) fn health(&self) -> Option<Health> {
        serde_json::from_value(self.json("doctor --node n")).ok()
    }

    /// How it reaches another.
    pub(super) fn reaches(&self, other: &Self) -> Option<Reached> {
        self.health()?.peers.into_iter().find(|peer| peer.node_id == other.id())
    }

    pub(super) fn http(&self, host: &str, path: &str) -> (u16, String) {
        self.host().http(EDGE_PORT, host, path)
    }

    /// The last lines of its log, for whoever reads a failure.
    pub(super) fn log(&self) -> String {
        let log = std::fs::read_to_string(self.path("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let doctor = self.json("doctor --node n");
        format!("--- {}\n{}\n{doctor}\n", self.name, lines[lines.len().saturating_sub(60)..].join("\n"))
    }
}

/// Waits until it is so, and says how long that took.
pub(super) fn until(hosters: &[Hoster], what: &str, max: Duration, mut so: impl FnMut() -> bool) -> Duration {
    let began = Instant::now();
    while !so() {
        if began.elapsed() > max {
            let logs: String = hosters.iter().map(Hoster::log).collect();
            panic!("not within {max:?}: {what}\n{logs}");
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    began.elapsed()
}
