//! What the control API says, in JSON: the names are promises. Fields are only ever added.
use bocage_protocol::{
    app::{Kind, cron, failure},
    cell::{Description, GrowthLimit, InstanceState, TenantCommand, rollout::Severity},
    command::{KeysShown, NodeStatus, PlanShown},
    id::{CellId, NodeId, OperatorId},
    identity::{Endorsed, Genesis, Signed, Succession},
    placement::Grade,
};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::events::{AppHealth, AppSummary, Move};
use crate::{
    apps::cron::Schedule,
    history::{health::View, webhook},
    settings::wall,
};

/// What founds a cell, as signed: CBOR, not JSON.
#[derive(Clone, Debug, Encode, Decode)]
pub struct Founding {
    /// Who.
    #[n(0)]
    pub tenant: Signed<Genesis>,
    /// What.
    #[n(1)]
    pub release: Signed<TenantCommand>,
    /// How the tenant came from its first key to the one that signs the release.
    #[n(2)]
    pub successions: Option<Vec<Endorsed<Succession>>>,
}

/// An app and its hostnames.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct App {
    /// The app's name.
    pub app: String,
    /// The id of the app's first cell.
    pub cell: String,
    /// The hostnames that it serves.
    pub hosts: Vec<String>,
    /// Domains in its manifest that another tenant holds.
    #[serde(default)]
    pub taken: Vec<String>,
    /// A newer cell with the same app name serves its hostnames.
    #[serde(default)]
    pub shadowed: bool,
    /// With `health=true`, if one of its voters answered.
    #[serde(default)]
    pub summary: Option<AppSummary>,
}

/// The result of an app's first deploy.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Deployed {
    /// The app's name.
    pub app: String,
    /// The id of the app's first cell.
    pub cell: String,
    /// The release's number.
    pub release: u64,
    /// The app's self-certifying hostname, `APP.TENANT.ZONE`.
    pub host: String,
}

/// The status of an app's Raft group.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Cell {
    /// The cell's id.
    pub cell: String,
    /// The recovery epoch, which increases with each recovery from quorum loss.
    pub line: u64,
    /// A counter that fences all instances when it increases.
    pub writer: u64,
    /// The state machine version.
    #[serde(default)]
    pub rules: u32,
    /// The current fault tolerance level: `nothing`, `operator`, `site` or `jurisdiction`.
    pub grade: String,
    /// The leader's node.
    pub leader: Option<String>,
    /// Voters and learners.
    pub replicas: Vec<Replica>,
}

/// A member of a cell.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Replica {
    /// The node's id.
    pub node_id: String,
    /// The operator's name.
    pub operator: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// The node's site: a location that can fail as a unit.
    pub site: String,
    /// `voter` or `learner`.
    pub role: String,
    /// The highest log index that it is known to hold. Null if the leader considers its node lost.
    pub applied: Option<u64>,
    /// Why placement chose this node.
    pub why: String,
    /// The current release does not allow this jurisdiction. It stays here until it has a replacement.
    #[serde(default)]
    pub misplaced: bool,
    /// Whether its node responds. Older nodes do not report this.
    #[serde(default)]
    pub reachable: Option<bool>,
}

/// A running copy of an app.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Instance {
    /// The instance's number within the app.
    pub number: u64,
    /// The node's id.
    pub node_id: String,
    /// The operator's name.
    pub operator: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// The node's site: a location that can fail as a unit.
    pub site: String,
    /// `starting`, `running`, `parked`, `stopping`, `failed` or `unreachable`.
    pub state: String,
    /// The release that it serves, if reported. This is an earlier one while the current one starts or fails to.
    pub release: Option<u64>,
    /// Why it failed, or why it does not serve the current release.
    pub reason: Option<String>,
    /// The lease's generation, which fences earlier holders.
    pub generation: u64,
    /// Why placement chose this node.
    pub why: String,
    /// The current release does not allow this jurisdiction. It stays here until it has a replacement.
    #[serde(default)]
    pub misplaced: bool,
    /// It runs in a `place.away` jurisdiction, and does not count towards `scale_min`.
    #[serde(default)]
    pub away: bool,
}

/// A retained release.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Release {
    /// The release's number, starting at 1.
    pub number: u64,
    /// Whether this is the current release.
    pub current: bool,
    /// The hash of its component or blob tree.
    pub content: String,
    /// When it was deployed, in milliseconds since the Unix epoch.
    pub deployed_ms: u64,
    /// For a rollback, the number of the release that it restored.
    pub rolled_back_to: Option<u64>,
    /// Its jurisdictions or requirements differ from the current release's, so a rollback to it can move the app.
    #[serde(default)]
    pub elsewhere: bool,
}

/// An app's full status.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AppStatus {
    /// The app's name.
    pub app: String,
    /// Its cells; number 0 first.
    pub cells: Vec<Cell>,
    /// Its instances.
    pub instances: Vec<Instance>,
    /// Its retained releases.
    pub releases: Vec<Release>,
    /// Names of its secrets.
    pub secrets: Vec<String>,
    /// The minimum number of instances in its home jurisdictions.
    pub scale_min: u32,
    /// The maximum number of instances, including remote ones.
    pub scale_max: u32,
    /// When the tenant deleted it, in milliseconds since the Unix epoch.
    pub removed_ms: Option<u64>,
    /// `component`, `site`, `container` or `bucket`.
    #[serde(default)]
    pub kind: String,
    /// The names of its volumes.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// Why the current release's containers last failed to start, with their last log lines.
    #[serde(default)]
    pub last_failure: Option<String>,
    /// Operators that have asked for the app to be moved, each with its reason.
    #[serde(default)]
    pub evictions: Vec<String>,
    /// Absent if some of the app's voters are too old to scale on load.
    #[serde(default)]
    pub scaling: Option<Scaling>,
    /// Its scheduled jobs.
    #[serde(default)]
    pub cron: Vec<CronJob>,
    /// Its billing hoster, budget and suspension.
    #[serde(default)]
    pub billing: crate::billing::Standing,
    #[serde(default)]
    pub health: AppHealth,
    /// Replicas and instances that wait for another node.
    #[serde(default)]
    pub moves: Vec<Move>,
    /// Why the last delivery to its webhook failed.
    #[serde(default)]
    pub webhook_error: Option<String>,
}

/// The autoscaler's measurements and target.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Scaling {
    /// Requests in flight on all instances, as last reported. Nodes do not report small changes.
    pub concurrency: u64,
    /// The target for requests in flight per instance.
    pub target_concurrency: u32,
    /// Home instances that this load needs, whatever the limits.
    pub needed: u32,
    /// Home instances that the cell aims for, running or parked.
    pub desired: u32,
    /// What keeps it from growing: `max`, `max_price`, `budget` or `capacity`.
    pub limited_by: Option<String>,
}

/// A scheduled job. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CronJob {
    pub name: String,
    pub schedule: String,
    pub next_ms: Option<u64>,
    /// The tick of its last run.
    pub last_ms: Option<u64>,
    /// `ok`, `running`, `interrupted`, or what went wrong.
    pub result: Option<String>,
}

/// A preview of an app's placement and price.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Plan {
    /// The fault tolerance level: `nothing`, `operator`, `site` or `jurisdiction`.
    pub grade: String,
    /// The price per hour, in millionths of the currency's minor unit.
    pub price_per_hour_micro: u64,
    /// Replicas and instances.
    pub placed: Vec<Placed>,
    /// Nodes left out, and why.
    pub rejected: Vec<Rejected>,
    /// The currency of the prices, as an ISO 4217 code.
    #[serde(default)]
    pub currency: Option<String>,
    /// The part of the price for each instance.
    #[serde(default)]
    pub instance_prices_micro: Vec<u64>,
}

/// A replica or instance as planned.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Placed {
    /// `voter`, `learner` or `instance`.
    pub role: String,
    /// The node's id.
    pub node_id: String,
    /// The operator's name.
    pub operator: String,
    /// The node's jurisdiction, as an ISO 3166-1 code.
    pub jurisdiction: String,
    /// The node's site: a location that can fail as a unit.
    pub site: String,
    /// Why placement chose this node.
    pub why: String,
}

/// A node left out of a plan.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Rejected {
    /// The node's id.
    pub node_id: String,
    /// Why placement rejected this node.
    pub why: String,
}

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

/// The result of a tenant's command.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Applied {
    /// The entry's index in the cell's log.
    pub index: u64,
    /// `released`, `written`, `conflict` or `done`.
    pub outcome: String,
    /// The release's number for `released`, and the key's version for `written` and `conflict`.
    pub number: u64,
}

/// One key.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Value {
    /// The value in base64.
    pub value: String,
    /// What compare-and-swap names.
    pub version: u64,
}

/// A page of a store's keys, in order.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Keys {
    /// The keys.
    pub keys: Vec<String>,
    /// More follow after the last one.
    pub more: bool,
}

/// The wrapped data key of an app's secrets, for its tenant.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Sealed {
    /// CBOR of the cell's `Secrets`, in base64.
    pub secrets: String,
    /// Nodes that hold a vote or lease now, with their sealing keys where known.
    pub holders: Vec<String>,
}

/// An error, in the format of RFC 9457.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Names the kind of problem.
    pub r#type: String,
    /// A short summary.
    pub title: String,
    /// HTTP status.
    pub status: u16,
    /// The cause, for people. The wording may change.
    pub detail: String,
    /// A stable error code, for programs.
    pub code: String,
    /// `definite` if the operation was not applied and never will be, `indefinite` if it may take effect.
    pub certainty: String,
}

/// The word for a grade.
#[must_use]
pub fn grade(grade: Grade) -> String {
    match grade {
        Grade::Nothing => "nothing",
        Grade::Operator => "operator",
        Grade::Site => "site",
        Grade::Jurisdiction => "jurisdiction",
    }
    .to_owned()
}

impl Instance {
    /// Whether it takes requests: it runs, or starts on the first one.
    #[must_use]
    pub fn serves(&self) -> bool {
        matches!(&self.state[..], "running" | "parked")
    }
}

impl AppStatus {
    /// Whether its cell keeps at least one lease.
    #[must_use]
    pub fn is_started(&self) -> bool {
        self.scale_min > 0 || (self.scale_max > 0 && self.scaling.is_some())
    }

    /// As a cell describes it.
    #[must_use]
    pub fn of(description: &Description) -> Self {
        Self::seen(&View::of_leader(description))
    }

    pub(crate) fn seen(view: &View<'_>) -> Self {
        let (description, policy) = (view.app, &view.app.policy);
        let progress = |replica| description.progress.iter().find(|(known, _)| *known == replica).map(|(_, at)| *at);
        let cell = Cell {
            cell: description.cell.to_string(),
            line: description.line,
            rules: description.rules,
            writer: description.writer,
            grade: grade(view.promised_grade()),
            leader: description.leader.map(|leader| leader.to_string()),
            replicas: description
                .members
                .iter()
                .map(|member| Replica {
                    node_id: member.node.to_string(),
                    operator: member.operator_name.clone(),
                    jurisdiction: member.jurisdiction.to_string(),
                    site: member.site.to_string(),
                    role: if member.votes { "voter" } else { "learner" }.to_owned(),
                    applied: progress(member.replica),
                    why: member.why.clone(),
                    misplaced: member.is_misplaced(policy),
                    reachable: Some(view.reaches(member.node)),
                })
                .collect(),
        };
        Self {
            app: description.app.clone(),
            cells: vec![cell],
            instances: description.leases.iter().map(|lease| instance(lease, view)).collect(),
            releases: description.releases.iter().map(|release| self::release(release, description)).collect(),
            secrets: description.secrets.values.iter().map(|(name, _)| name.clone()).collect(),
            scale_min: policy.scale.min,
            scale_max: policy.scale.max,
            removed_ms: description.removed.map(|removed| removed.0),
            kind: Kind::of_app(description).name().to_owned(),
            health: view.health(),
            moves: view.moves(),
            webhook_error: webhook::error(description),
            volumes: policy.volumes.iter().map(|volume| volume.name.clone()).collect(),
            billing: description.account().map(Into::into).unwrap_or_default(),
            scaling: (description.rules >= bocage_protocol::cell::state::RULES_OF_USAGE).then(|| scaling(description)),
            cron: cron_jobs(description),
            last_failure: failure::message(description),
            evictions: description
                .hosting
                .iter()
                .flat_map(|it| it.evictions.values())
                .filter(|it| it.replica.is_some() || it.instance.is_some())
                .map(|it| it.reason.clone())
                .collect(),
        }
    }
}

fn cron_jobs(app: &Description) -> Vec<CronJob> {
    let mut runs = cron::last_runs(app, wall());
    let jobs = app.policy.cron.iter().map(|job| {
        let (last, schedule) = (runs.remove(&job.name), Schedule::of(job));
        CronJob {
            name: job.name.clone(),
            schedule: job.schedule.clone(),
            next_ms: schedule.as_ref().ok().and_then(|it| it.after(wall())).map(|tick| tick.0),
            last_ms: last.as_ref().map(|run| run.tick.0),
            result: last.map(|run| run.result).or(schedule.err()),
        }
    });
    jobs.collect()
}

fn scaling(app: &Description) -> Scaling {
    let (scale, state) = (app.policy.scale, app.scaling.clone().unwrap_or_default());
    let name = |limit| match limit {
        GrowthLimit::Max => "max",
        GrowthLimit::Price => "max_price",
        GrowthLimit::Budget => "budget",
        GrowthLimit::Capacity => "capacity",
    };
    Scaling {
        concurrency: app.leases.iter().map(|lease| u64::from(lease.concurrency_milli())).sum::<u64>().div_ceil(1_000),
        target_concurrency: scale.target_concurrency,
        needed: state.needed,
        desired: state.desired.max(scale.min).max(scale.parks().into()),
        limited_by: state.limit.map(name).map(str::to_owned),
    }
}

fn instance(lease: &bocage_protocol::cell::LeaseInfo, view: &View<'_>) -> Instance {
    let policy = &view.app.policy;
    let (state, reason) = match &lease.state {
        _ if !view.reaches(lease.node) => ("unreachable", None),
        InstanceState::Starting if lease.retired.is_some() => ("stopping", None),
        InstanceState::Starting => ("starting", None),
        InstanceState::Running if view.severity(lease) == Some(Severity::Starting) => ("starting", None),
        InstanceState::Running if lease.is_parked() => ("parked", None),
        InstanceState::Running => ("running", lease.served.as_ref().and_then(|served| served.stuck.clone())),
        InstanceState::Failed(why) => ("failed", Some(why.clone())),
    };
    Instance {
        number: lease.instance.number,
        node_id: lease.node.to_string(),
        operator: lease.operator_name.clone(),
        jurisdiction: lease.jurisdiction.to_string(),
        site: lease.site.to_string(),
        state: state.to_owned(),
        release: lease.served.as_ref().map(|served| served.release),
        reason,
        generation: lease.generation,
        why: lease.why.clone(),
        misplaced: !policy.allows(lease.jurisdiction),
        away: policy.is_away(lease.jurisdiction),
    }
}

fn release(release: &bocage_protocol::cell::ReleaseInfo, of: &Description) -> Release {
    use bocage_protocol::cell::Workload;
    let content = match &release.workload {
        Workload::Component { hash, .. } | Workload::Site { hash, .. } => hash.to_string(),
        Workload::Container { image } => image.clone(),
    };
    Release {
        number: release.number,
        current: release.number == of.current,
        content,
        deployed_ms: release.deployed.0,
        rolled_back_to: release.rolled_back_to,
        elsewhere: of.elsewhere.contains(&release.number),
    }
}

impl From<PlanShown> for Plan {
    fn from(plan: PlanShown) -> Self {
        let rejected = plan.rejected.into_iter().map(|(node, why)| Rejected { node_id: node.to_string(), why });
        Self {
            grade: grade(plan.grade),
            price_per_hour_micro: plan.price_per_hour,
            currency: plan.currency.map(|it| it.to_string()),
            instance_prices_micro: plan.instance_prices,
            placed: plan
                .placed
                .into_iter()
                .map(|placed| Placed {
                    role: placed.role.to_owned(),
                    node_id: placed.node.to_string(),
                    operator: placed.operator_name,
                    jurisdiction: placed.jurisdiction.to_string(),
                    site: placed.site.to_string(),
                    why: placed.why,
                })
                .collect(),
            rejected: rejected.collect(),
        }
    }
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

/// A cell's id in a path.
#[must_use]
pub fn cell(text: &str) -> Option<CellId> {
    text.parse().ok()
}
