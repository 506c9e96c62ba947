//! A node, its peers, its offer and what it knows of keys.

use bocage_protocol::{
    command::{KeysShown, NodeStatus},
    id::{NodeId, OperatorId},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of a node's certificate, and the key statements that it holds.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Trust {
    /// The number of times that its operator has rotated its key.
    pub serial: u64,
    /// When its certificate expires, in milliseconds since the Unix epoch.
    pub certificate_expires_ms: u64,
    /// Why its certificate is invalid although it has not expired.
    pub void: Option<String>,
    /// The addresses announced by another process that runs with this node's key.
    pub double: Option<Vec<String>>,
    /// Nodes that signed conflicting records.
    pub contradicted: Vec<Contradicted>,
    /// The number of known key histories, revocations and equivocation proofs.
    pub words: usize,
}

/// A node that equivocated: it signed two different records with the same version.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Contradicted {
    /// The node's id.
    pub node_id: String,
    /// The operator's name, if known.
    pub operator: Option<String>,
    /// The version of the two records, which the operator names to resolve the equivocation.
    pub version: u64,
    /// The node gets no new votes or leases. False once its operator has resolved the equivocation.
    pub barred: bool,
}

/// The key history of an operator or tenant.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Lineage {
    /// The number of key rotations.
    pub serial: u64,
    /// The CBOR of the genesis and the rotations, in base64.
    pub lineage: String,
}

/// An operator's revocation statement for one of its nodes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct Ruling {
    /// Certificates with a lower serial are revoked. The maximum value revokes the node permanently.
    pub below: u64,
    /// Equivocations up to this version are resolved.
    pub resolved: u64,
}

/// The status of the answering node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// The node's id.
    pub node_id: String,
    /// The operator's name.
    pub operator: String,
    /// The operator's id.
    pub operator_id: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// The node's site: a location that can fail as a unit.
    pub site: String,
    /// Null if it offers no capacity.
    pub offer: Option<Offer>,
    /// Connected peers.
    pub peers: Vec<Peer>,
    /// Nodes of its jurisdiction that are present and not down, this one included.
    pub known_nodes: usize,
    /// The number of gossip records that it holds.
    pub records: usize,
    /// Cells with a replica here.
    pub cells: usize,
    /// The number of those cells that are idle and unloaded from memory.
    #[serde(default)]
    pub resting: usize,
    /// Leases held here.
    pub leases: usize,
    /// Counts of guests' reads and writes, by how they were served.
    #[serde(default)]
    pub away: Away,
    /// When its drain began, in milliseconds since the Unix epoch.
    #[serde(default)]
    pub draining_since_ms: Option<u64>,
    /// The addresses that it announces, in order of preference.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// Why its disk failed.
    pub disk_fault: Option<String>,
    /// Its clock minus the median of its peers' clocks.
    pub clock_off_ms: i64,
    /// The state of its certificate, and the key statements that it holds.
    #[serde(default)]
    pub keys: Trust,
    /// The DNS suffix of app hostnames.
    pub zone: String,
    /// The mesh's id.
    pub mesh: String,
    /// The address of its HTTP listener for apps, as `host:port`.
    pub edge: Option<String>,
    /// The port on which visitors reach its HTTPS listener.
    pub https_port: Option<u16>,
    /// The newest state machine version that it supports. Absent before 22.
    pub rules: Option<u32>,
}

/// Counts of guests' reads and writes since the node started, by how they were served.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Away {
    /// Reads served by a local read replica within the app's `max_staleness`.
    pub copy: u64,
    /// Reads served by a local read replica during a partition, beyond `max_staleness`.
    pub stale_copy: u64,
    /// Reads served in the app's home, including those of home instances.
    pub home: u64,
    /// Reads and writes rejected because of a partition.
    pub refused: u64,
}

/// A node's offered capacity and prices.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Offer {
    /// Thousandths of a core offered.
    pub cpu_millis: u64,
    /// Thousandths of a core in use.
    pub cpu_millis_used: u64,
    /// Bytes of memory offered.
    pub memory_bytes: u64,
    /// Bytes of memory in use.
    pub memory_bytes_used: u64,
    /// Bytes of disk offered.
    pub disk_bytes: u64,
    /// Bytes of disk in use.
    pub disk_bytes_used: u64,
    /// The currency of the prices, as an ISO 4217 code.
    pub currency: String,
    /// The hourly price of a core, in millionths of the currency's minor unit.
    pub cpu_core_hour_micro: u64,
    /// The hourly price of a GiB of memory, in millionths of the currency's minor unit.
    pub memory_gib_hour_micro: u64,
    /// The hourly price of a GiB of disk, in millionths of the currency's minor unit.
    pub disk_gib_hour_micro: u64,
}

/// A connected peer.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Peer {
    /// The peer's node id.
    pub node_id: String,
    /// The operator's name.
    pub operator: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// The node's site: a location that can fail as a unit.
    pub site: String,
    /// The round-trip time in microseconds, or 0 if it has not been measured yet.
    pub round_trip_us: u64,
    /// The link's wire version: the newest that both ends support.
    pub wire: u16,
}

impl Node {
    /// As the machine says.
    #[must_use]
    pub fn of(status: NodeStatus, zone: &str, mesh: &str) -> Self {
        Self {
            node_id: id(status.node),
            operator: status.operator_name,
            operator_id: operator(status.operator),
            jurisdiction: status.jurisdiction.to_string(),
            site: status.site.to_string(),
            offer: status.offer.map(|(terms, used)| Offer {
                cpu_millis: terms.total.cpu_millis,
                cpu_millis_used: used.cpu_millis,
                memory_bytes: terms.total.memory_bytes,
                memory_bytes_used: used.memory_bytes,
                disk_bytes: terms.total.disk_bytes,
                disk_bytes_used: used.disk_bytes,
                currency: terms.price.currency.to_string(),
                cpu_core_hour_micro: terms.price.cpu_core_hour,
                memory_gib_hour_micro: terms.price.memory_gib_hour,
                disk_gib_hour_micro: terms.price.disk_gib_hour,
            }),
            peers: status
                .peers
                .into_iter()
                .map(|peer| Peer {
                    node_id: id(peer.node),
                    operator: peer.operator_name,
                    jurisdiction: peer.jurisdiction.to_string(),
                    site: peer.site.to_string(),
                    round_trip_us: peer.round_trip_us,
                    wire: peer.wire,
                })
                .collect(),
            known_nodes: status.known_nodes,
            records: status.records,
            cells: status.cells,
            resting: status.resting,
            leases: status.leases,
            away: Away {
                copy: status.away.fresh,
                stale_copy: status.away.stale,
                home: status.away.home,
                refused: status.away.refused,
            },
            draining_since_ms: status.draining.map(|since| since.0),
            addresses: status.addresses,
            disk_fault: status.disk.map(|fault| fault.to_string()),
            clock_off_ms: status.clock_off_ms,
            keys: Trust::of(status.keys),
            zone: zone.to_owned(),
            mesh: mesh.to_owned(),
            edge: None,
            https_port: None,
            rules: Some(bocage_protocol::cell::state::RULES_MAX),
        }
    }
}

impl Trust {
    fn of(keys: KeysShown) -> Self {
        let contradicted = keys.contradicted.into_iter().map(|shown| Contradicted {
            node_id: id(shown.node),
            operator: shown.operator_name,
            version: shown.version,
            barred: shown.barred,
        });
        Self {
            serial: keys.serial,
            certificate_expires_ms: keys.certificate_expires.0,
            void: keys.void,
            double: keys.double,
            contradicted: contradicted.collect(),
            words: keys.words,
        }
    }
}

fn id(node: NodeId) -> String {
    node.to_string()
}

fn operator(operator: OperatorId) -> String {
    operator.to_string()
}
