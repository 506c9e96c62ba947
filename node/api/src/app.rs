//! Apps, their cells, instances and releases.

use bocage_protocol::{
    app::{Kind, cron, failure, webhook},
    cell::{Description, GrowthLimit, InstanceState, TenantCommand, rollout::Severity},
    id::CellId,
    identity::{Endorsed, Genesis, Signed, Succession},
    placement::Grade,
};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    cron::Schedule,
    events::{AppHealth, AppSummary, Move},
    health::View,
    time::wall,
    wording::plain,
    words,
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
        matches!(self.state(), words::InstanceState::Running | words::InstanceState::Parked)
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

    #[doc(hidden)]
    pub fn seen(view: &View<'_>) -> Self {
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
                    why: crate::wording::reason(&member.why),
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
            webhook_error: webhook::error(description).as_deref().map(plain),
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
        why: crate::wording::reason(&lease.why),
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

/// A cell's id in a path.
#[must_use]
pub fn cell(text: &str) -> Option<CellId> {
    text.parse().ok()
}
