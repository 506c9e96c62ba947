//! The agreed state of a cell, and the pure `apply(state, entry) → state` that every replica runs alike.
//!
//! Nothing here knows the time, the node or the network: cell time is the highest stamp applied (but see `set_back`), and all authority is
//! re-checked from entry and state alone, so that a leader can delay but not forge. A refusal is an outcome like any
//! other: it changes nothing but cell time and digest.
//!
//! Read in this order: the state and how an entry is applied (here), how the first one is made (`found`), what tenants and
//! instances do (`tenant`, `release`, `secrets`, `keys`), exactly once (`sessions`), how a cell mends itself (`members`, `leases`, and
//! `drain`: what a draining node's word is worth), the copies that stand away (`copies`), how a line ends and the next begins
//! (`recovery`), and who may be given a vote or lease (`place`).
pub(crate) mod rules;
mod found;
mod tenant;
mod data;
mod succession;
mod release;
mod secrets;
mod rollout;
mod keys;
mod sessions;
mod responses;
mod access;
mod hosting;
mod integrity;
mod bucket;
mod shards;
mod index_rows;
mod object_lock;
mod deletion;
mod operation;
mod group_operation;
mod pauses;
mod cache;
mod volumes;
mod data_reports;
mod objections;
mod successor;
mod authority;
mod roles;
mod billing;
mod contract;
mod tariffs;
mod history;
mod members;
mod misses;
mod set_back;
mod leases;
mod scaling;
mod copies;
mod drain;
mod recovery;
mod place;
pub mod fixture;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, time::Duration};

use bocage_base::{
    codec::{self, Blob, DecodeError},
    id::{CellId, ContentHash, MeshId, NodeId, OpId, ReplicaId, TenantId},
    planted::{self, Planted},
    refusal::{Code, Refusal},
    time::Timestamp,
};
use bocage_membership::{
    attestation::Proof,
    charter::Credentials,
    identity::{Lineage, PublicKey},
};
use bocage_scheduling::placement::{Grade, Policy};
use minicbor::{Decode, Encode};

use self::{
    keys::Keys,
    leases::Leases,
    members::Members,
    place::{Cost, Place, Wanted},
    release::Releases,
    responses::Responses,
    sessions::Sessions,
    set_back::{Leap, SetBacks},
};
use super::{
    Answer, CAPTURE_FORMAT, Capture, Command, Description, Entry, LeaseInfo, Member, Outcome, Query, Recovered,
    Release, ReleaseInfo, Repair, Role, Secrets,
};

pub use bucket::{BUCKET_BYTES_KEY, BUCKET_STORE};
pub use copies::COPIES_MAX;
pub use found::{ROUND_TRIP_MAX, WHY_BYTES_MAX};
pub use history::{EVENTS_MAX, HANDOVERS_MAX};
pub use hosting::{VOLUMES_MAX, is_volume_name};
pub(super) use integrity::{ANCHOR_KEY, CHECKPOINT_KEY};
pub use keys::{BATCH_WRITES_MAX, KEY_BYTES_MAX, LIST_KEYS_MAX, STATE_BYTES_MAX, STORE_BYTES_MAX, VALUE_BYTES_MAX};
pub use leases::{FAILURE_BYTES_MAX, LEASE, SILENCE_MARGIN, VERDICTS_MAX};
pub use members::{JOIN_MAX, LEFT_MAX};
pub use release::{COMPONENT_BYTES_MAX, DOMAINS_MAX, ENV_BYTES_MAX, INSTANCES_MAX, RELEASES_MAX, TREE_BYTES_MAX};
pub use responses::{RESPONSE_AGE_MAX, RESPONSES_BYTES_MAX, RESPONSES_STORE};
pub use rules::{
    RULES_MAX, RULES_OF_AUTHORITY, RULES_OF_BUCKETS, RULES_OF_CAPTURES, RULES_OF_CHECKED_ROLLBACKS, RULES_OF_CONTRACTS,
    RULES_OF_CONVERGING, RULES_OF_CREDENTIALS, RULES_OF_CUT, RULES_OF_DATA, RULES_OF_DATA_KEYS, RULES_OF_DELETION,
    RULES_OF_DISMISSAL, RULES_OF_DRAIN, RULES_OF_EVENTS, RULES_OF_FRESH_STARTS, RULES_OF_GROUPS, RULES_OF_HOME_FIRST,
    RULES_OF_HOSTING, RULES_OF_HTTP, RULES_OF_INDEX_2, RULES_OF_INTEGRITY, RULES_OF_KEYS, RULES_OF_MISSED_COPIES,
    RULES_OF_MISSES, RULES_OF_MOVES, RULES_OF_PRIVATE_READS, RULES_OF_RECOVERY, RULES_OF_REJOINING_COPIES,
    RULES_OF_RETIREMENT, RULES_OF_RETIRING_ALL, RULES_OF_ROLLOUTS, RULES_OF_SERVED, RULES_OF_SET_BACK,
    RULES_OF_SOVEREIGNTY, RULES_OF_USAGE,
};
pub use secrets::{SECRETS_BYTES_MAX, SECRETS_WRAPS_MAX};
pub use sessions::{SESSION_KEPT, SESSION_RESULTS_MAX, SESSIONS_BYTES_MAX, SESSIONS_MAX};

/// A follower takes no new entry stamped further ahead of its own wall clock: one fast clock must not move cell time. Where that is
/// further ahead all the same, voters set it back.
pub const STAMP_AHEAD_MAX: Duration = Duration::from_secs(30);
/// The format of an encoded [`State`].
pub const FORMAT: u32 = 1;
/// A tenant's command is refused when it was signed further than this from cell time.
pub const TENANT_SKEW_MAX: Duration = Duration::from_hours(24);
/// What a removed app leaves is kept so long, by the clock of each node, then deleted.
pub const REMOVAL_GRACE: Duration = Duration::from_hours(7 * 24);

/// The agreed state of a cell at one applied index. At most [`STATE_BYTES_MAX`] of keys, and bounded beside them.
#[derive(Clone, Debug, Encode, Decode)]
pub struct State {
    #[n(0)]
    format: u32,
    #[n(1)]
    cell: CellId,
    #[n(2)]
    mesh: MeshId,
    #[n(3)]
    tenant: TenantId,
    /// The tenant's current key.
    #[n(4)]
    tenant_key: PublicKey,
    #[n(5)]
    line: u64,
    #[n(6)]
    writer: u64,
    /// In force for the next entry.
    #[n(7)]
    rules: u32,
    #[n(8)]
    applied: u64,
    /// The highest stamp applied since it was last set back.
    #[n(9)]
    time: Timestamp,
    #[cbor(n(10), with = "codec::duration_ms")]
    round_trip: Duration,
    /// See [`State::digest`].
    #[cbor(n(11), with = "minicbor::bytes")]
    digest: [u8; 32],
    #[n(12)]
    releases: Releases,
    /// Of the current release, with the scale that was set since.
    #[n(13)]
    policy: Policy,
    #[n(14)]
    secrets: Secrets,
    #[n(15)]
    removed: Option<Timestamp>,
    #[n(16)]
    members: Members,
    #[n(17)]
    leases: Leases,
    #[n(18)]
    tenant_sessions: Sessions,
    #[n(19)]
    data_sessions: Sessions,
    #[n(20)]
    keys: Keys,
    /// How the tenant came to its current key; `None` while it is the one of its genesis, or of the cell's.
    #[n(21)]
    tenant_lineage: Option<Lineage>,
    /// What ended the line before this one.
    #[n(22)]
    recovered: Option<Box<Recovered>>,
    /// What was shown of the mesh's charter, to judge newcomers by. `None`: everybody counts, for nobody here knows how the mesh
    /// was founded.
    #[n(23)]
    charter: Option<Box<Credentials>>,
    /// `None`: no voter ever found its time far ahead.
    #[n(24)]
    set_backs: Option<Box<SetBacks>>,
    /// The last long step of its time, while sessions from before it are kept.
    #[n(25)]
    leap: Option<Leap>,
    /// `None` until the first response is recorded.
    #[n(26)]
    responses: Option<Box<Responses>>,
    /// `None` until something is recorded.
    #[n(27)]
    hosting: Option<Box<super::Hosting>>,
    /// `None` until the tenant claims the app.
    #[n(28)]
    authority: Option<Box<super::Authority>>,
    /// `None` until a host reports load or `scale.min` is 0.
    #[n(29)]
    scaling: Option<Box<super::Scaling>>,
    /// `None` before rules 22.
    #[n(30)]
    history: Option<Box<history::History>>,
    /// `None` before rules 24.
    #[n(31)]
    rollouts: Option<Box<rollout::Rollouts>>,
    /// `None` before rules 25, and without volumes or a bucket.
    #[n(32)]
    data: Option<Box<super::data::Data>>,
    /// `None` until the tenant changes it.
    #[n(36)]
    bucket_retention: Option<Box<super::bucket::BucketRetention>>,
    /// `None` before rules 26, and until the app is deleted.
    #[n(33)]
    deletion: Option<Box<super::deletion::Deletion>>,
    /// While a deployer's release is current: an instance's disk in the last release that was not a deployer's.
    #[n(37)]
    approved_disk: Option<u64>,
    /// `None` before rules 27.
    #[n(34)]
    contract: Option<Box<super::contract::Contract>>,
    /// `None` before rules 28.
    #[n(35)]
    guard: Option<Box<integrity::Guard>>,
    /// `None` until a bucket first has holders of shards.
    #[n(38)]
    shards: Option<Box<super::shards::Shards>>,
    /// `None` before rules 30, and unless a restore, undelete or import is open.
    #[n(39)]
    operation: Option<Box<super::operation::Operation>>,
    /// `None` before rules 30, and until a node first asks to pause.
    #[n(40)]
    pauses: Option<Box<super::pause::Pauses>>,
    /// `None` before rules 30, and until the app first coordinates a change of its group.
    #[n(41)]
    group_operation: Option<Box<super::group_operation::GroupOperation>>,
    /// `None` before rules 30, and until a command is first staged.
    #[n(42)]
    share: Option<Box<group_operation::Share>>,
    /// `None` before rules 30, and unless the release asks for a cache.
    #[n(43)]
    cache: Option<Box<super::cache::Cache>>,
}

/// What applying an entry did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effects {
    /// For whoever proposed it.
    pub outcome: Outcome,
    /// [`State::description`] says something else than before, apart from `applied`, `time` and the times of renewals.
    pub head_changed: bool,
}

/// What raft's membership shall become. The leader brings raft there; a change of raft's membership that does not lead
/// here is ignored by all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// They vote.
    pub voters: BTreeSet<ReplicaId>,
    /// They learn.
    pub learners: BTreeSet<ReplicaId>,
}

impl State {
    /// Applies the entry at `index`. No entry panics.
    ///
    /// # Panics
    /// When `index` is not the next one: raft's log has no gaps, so a caller that skips one has lost an entry.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Effects {
        self.advance(index);
        self.go_on_to(entry.stamp);
        let has_lapsed = self.follow_pauses();
        let effects = self.in_force(entry).and_then(|()| self.obey(index, &entry.command));
        let mut effects = effects.unwrap_or_else(Effects::refused);
        let is_report = effects.head_changed && matches!(entry.command, Command::Report(_));
        effects.head_changed |= self.reserve_objects(is_report);
        effects.head_changed |= self.follow_pauses() || has_lapsed;
        if effects.head_changed || (matches!(entry.command, Command::Renew(_)) && effects.outcome == Outcome::Done) {
            effects.head_changed |= self.autoscale();
        }
        if effects.head_changed {
            self.follow_shards();
            self.follow_cache();
            self.update_meters();
            self.record_entry(&entry.command);
            self.follow_rollout();
            self.follow_data();
            self.follow_contract();
            self.follow_showing();
        }
        self.chain(index, &codec::encode(entry), &mark(&effects.outcome));
        self.follow_guard(effects.head_changed);
        effects
    }

    /// Passes over an entry that is raft's own: empty, or a change of membership.
    ///
    /// # Panics
    /// As [`State::apply`].
    pub fn skip(&mut self, index: u64) {
        self.advance(index);
        self.chain(index, b"", b"");
    }

    fn obey(&mut self, index: u64, command: &Command) -> Result<Effects, Refusal> {
        match command {
            Command::Tenant { signed, receipts } => self.tenant(index, signed, receipts),
            Command::Data(signed) => self.data(index, signed),
            Command::Group(signed) => self.group(index, signed),
            Command::Renew(signed) => self.renew(signed),
            Command::Support(signed) => self.support(signed),
            Command::Succeed(lineage) => self.succeed(lineage),
            Command::Miss(signed) => self.miss(signed),
            Command::Rewrap(signed) => self.rewrap(signed),
            Command::SetBack(signed) => self.set_back(signed),
            Command::Report(signed) => self.report(index, signed),
            Command::Repair(repair) => self.repair_with_notice(repair),
        }
    }

    fn repair(&mut self, repair: &Repair) -> Result<Effects, Refusal> {
        match repair {
            Repair::AddLearner { replaces, evidence, candidate, grant } => {
                self.add_learner(*replaces, evidence, candidate, grant)
            }
            Repair::Promote { learner, leaves } => self.promote(*learner, *leaves),
            Repair::GrantLease { candidate, grant, relieves } => self.grant_lease(candidate, grant, relieves.as_ref()),
            Repair::EndLease { instance, generation, evidence } => self.end_lease(*instance, *generation, evidence),
            Repair::RetireLease { instance, generation } => self.retire_lease(*instance, *generation),
            Repair::AddCopy { replaces, evidence, candidate, grant } => {
                self.add_copy(*replaces, evidence, candidate, grant)
            }
            Repair::EndCopy { replica, evidence } => self.end_copy(*replica, evidence),
        }
    }

    /// An entry of another line or other rules is void. Its command is not: it may come again in another entry, so this
    /// refusal is indefinite and not remembered.
    fn in_force(&self, entry: &Entry) -> Result<(), Refusal> {
        if entry.line != self.line || entry.rules != self.rules {
            let detail = format!(
                "proposed on line {} by rules {}, while line {} and rules {} are in force: propose it again",
                entry.line, entry.rules, self.line, self.rules
            );
            return Err(Refusal::indefinite(Code::Fenced, detail));
        }
        Ok(())
    }

    fn advance(&mut self, index: u64) {
        assert!(
            self.applied.checked_add(1) == Some(index),
            "entries are applied in order and without gaps: after {} comes not {index}",
            self.applied
        );
        self.applied = index;
    }

    fn chain(&mut self, index: u64, entry: &[u8], outcome: &[u8]) {
        let mut hasher = blake3::Hasher::new_keyed(&self.digest);
        hasher.update(&index.to_be_bytes());
        hasher.update(&(entry.len() as u64).to_be_bytes());
        hasher.update(entry);
        hasher.update(outcome);
        self.digest = *hasher.finalize().as_bytes();
    }

    fn on_this_line(&self, line: u64) -> Result<(), Refusal> {
        if line == self.line {
            return Ok(());
        }
        Err(no(Code::Fenced, format!("line {line} is fenced: the cell is on line {}", self.line)))
    }

    /// Whether commands about keys are in force.
    fn knows_keys(&self) -> Result<(), Refusal> {
        if self.rules >= RULES_OF_KEYS {
            return Ok(());
        }
        Err(no(
            Code::Unsupported,
            format!("this cell is still on rules {}: keys come with {RULES_OF_KEYS}", self.rules),
        ))
    }

    fn not_removed(&self) -> Result<(), Refusal> {
        if self.removed.is_none() {
            return Ok(());
        }
        Err(no(Code::Conflict, "the app was removed"))
    }

    /// What a candidate for this cell is checked against.
    fn wanted(&self, role: Role) -> Wanted<'_> {
        let purpose = self.purpose();
        let (mesh, tenant, policy, at) = (self.mesh, self.tenant, &self.policy, self.time);
        let (rules, charter) = (self.rules, self.charter.as_deref());
        Wanted { mesh, tenant, purpose, role, copy: false, policy, at, rules, charter }
    }

    /// A newcomer was let in: what it has shown of the charter need not be shown again.
    fn remember_charter(&mut self, newcomer: &Place) {
        self.charter = newcomer.charter.clone().map(Box::new);
    }

    /// What all members and leases cost, some members left out.
    fn costs_without(&self, gone: [Option<ReplicaId>; 2]) -> impl Iterator<Item = Cost> {
        self.members.costs(gone).chain(self.leases.costs())
    }
}

/// What is asked of a state.
impl State {
    /// What a command with this op did, if it is remembered: the tenant's first, else an instance's. To answer a retry
    /// before proposing, use [`State::recall`], which asks the signer's own sessions only.
    #[must_use]
    pub fn remembered(&self, op: OpId) -> Option<&Outcome> {
        self.tenant_sessions.result(op).or_else(|| self.data_sessions.result(op))
    }

    /// What this very kind of command did, if its op is remembered: a retry is answered so without an entry. Signatures
    /// were checked; that a tenant's command is by the tenant is checked here.
    #[must_use]
    pub fn recall(&self, command: &Command) -> Option<&Outcome> {
        match command {
            Command::Tenant { signed, .. } if signed.key() == self.tenant_key => {
                self.tenant_sessions.result(signed.open().ok()?.op)
            }
            Command::Data(_) if planted::has(Planted::LostSession) => None,
            Command::Data(signed) => self.data_sessions.result(signed.open().ok()?.op),
            Command::Tenant { .. }
            | Command::Renew(_)
            | Command::Repair(_)
            | Command::Support(_)
            | Command::Succeed(_)
            | Command::Miss(_)
            | Command::Rewrap(_)
            | Command::Report(_)
            | Command::Group(_)
            | Command::SetBack(_) => None,
        }
    }

    /// Answers from this state. Its caller knows how fresh it is.
    #[must_use]
    pub fn answer(&self, query: &Query) -> Answer {
        match query {
            Query::Get { store, key } if store == RESPONSES_STORE && key == super::rollout::Deployment::KEY => {
                Answer::Value(Some(self.deployments()))
            }
            Query::Get { store, key } if store == RESPONSES_STORE && key == super::deletion::ObjectLock::KEY => {
                let value = self.object_lock().as_ref().map(codec::encode);
                Answer::Value(value.map(|value| super::Versioned { value, version: self.applied }))
            }
            Query::Get { store, key } if store == RESPONSES_STORE && key == Proof::KEY => {
                Answer::Value(Some(self.proofs()))
            }
            Query::Get { store, key } if store == RESPONSES_STORE => {
                Answer::Value(self.responses.as_ref().and_then(|responses| responses.get(key)).cloned())
            }
            Query::Get { store, key } => Answer::Value(self.keys.get(store, key).cloned()),
            Query::List { store, prefix, after, limit } => {
                let (keys, more) = self.keys.list(store, prefix, after.as_deref(), *limit);
                Answer::Keys { keys, more }
            }
            Query::Describe => Answer::Description(Box::new(self.description())),
            Query::Events(after) => Answer::Events(self.events_after(*after)),
            Query::Ledger => self.answer_ledger(),
            // Of what a replica holds, not of a state.
            Query::Capture => Answer::Captured(None),
            Query::Piece { .. } => Answer::Piece(None),
        }
    }

    /// All that the tenant said and its instances wrote.
    #[must_use]
    pub fn capture(&self) -> Capture {
        let current = self.releases.current();
        Capture {
            format: CAPTURE_FORMAT,
            mesh: self.mesh,
            cell: self.cell,
            tenant: self.tenant,
            line: self.line,
            index: self.applied,
            time: self.time,
            release: Release {
                policy: self.unsuspended_policy(),
                domains: self.domains().map(|(domain, _)| domain.clone()).take(DOMAINS_MAX).collect(),
                ..current.release.clone()
            },
            secrets: self.secrets.clone(),
            stores: self.keys.captured(),
        }
        .with_file_secrets(self.file_secrets())
    }

    /// The head of this state. Leader and progress are no agreed state: the replica fills them in.
    #[must_use]
    pub fn description(&self) -> Description {
        let current = self.releases.current();
        let description = Description {
            cell: self.cell,
            tenant: self.tenant,
            app: current.release.app.clone(),
            line: self.line,
            writer: self.writer,
            rules: self.rules,
            grade: self.grade(),
            members: self.members().cloned().collect(),
            releases: self.releases().cloned().collect(),
            current: current.info.number,
            leases: self.leases().cloned().collect(),
            policy: self.policy.clone(),
            applied: self.applied,
            time: self.time,
            env: current.release.env.clone(),
            domains: self.domains().map(|(domain, _)| domain.clone()).collect(),
            secrets: self.secrets.clone(),
            removed: self.removed,
            leader: None,
            progress: Vec::new(),
            named: self.domains().map(|(_, since)| since).collect(),
            recovered: self.which_line().recovered,
            elsewhere: self.releases.elsewhere().collect(),
            hosting: self.published_hosting(),
            authority: self.authority.clone(),
            proof: current.proof.clone(),
            scaling: self.scaling.clone(),
        };
        self.with_instance_budget(description.with_integrity(&self.integrity()))
    }

    /// Which cell.
    #[must_use]
    pub const fn cell(&self) -> CellId {
        self.cell
    }

    /// Of which mesh.
    #[must_use]
    pub const fn mesh(&self) -> MeshId {
        self.mesh
    }

    /// Whose.
    #[must_use]
    pub const fn tenant_id(&self) -> TenantId {
        self.tenant
    }

    /// The app's name.
    #[must_use]
    pub fn app(&self) -> &str {
        &self.releases.current().release.app
    }

    /// Whether this lineage gives the tenant another key than this cell knows, so that `Command::Succeed` would do something.
    #[must_use]
    pub fn is_superseded_by(&self, lineage: &Lineage) -> bool {
        self.rules >= RULES_OF_KEYS && self.heir(lineage).is_ok()
    }

    /// Whether whoever joins must show by what its operator is a member.
    #[must_use]
    pub const fn asks_for_credentials(&self) -> bool {
        self.rules >= RULES_OF_CREDENTIALS && self.charter.is_some()
    }

    /// What of a candidate's credentials this cell has yet to be shown.
    #[must_use]
    pub fn unshown(&self, credentials: Option<Box<Credentials>>) -> Option<Box<Credentials>> {
        let credentials = credentials.filter(|_| self.rules >= RULES_OF_CREDENTIALS)?;
        let Some(known) = &self.charter else { return Some(credentials) };
        Some(credentials.without(known)).filter(|left| *left != Credentials::default()).map(Box::new)
    }

    /// The rules that a member announced to support.
    #[must_use]
    pub fn supports(&self, replica: ReplicaId) -> Option<u32> {
        self.members.supports(replica)
    }

    /// See [`Entry::line`]. From 1 up.
    #[must_use]
    pub const fn line(&self) -> u64 {
        self.line
    }

    /// The counter that fences all instances at once. From 1 up.
    #[must_use]
    pub const fn writer(&self) -> u64 {
        self.writer
    }

    /// The rules that the next entry is applied by.
    #[must_use]
    pub const fn rules(&self) -> u32 {
        self.rules
    }

    /// Whether this version knows the rules in force. A replica that does not must stop applying: it would differ.
    #[must_use]
    pub const fn is_understood(&self) -> bool {
        self.rules <= RULES_MAX
    }

    /// The last applied index.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    /// Cell time: the highest stamp applied since most voters last set it back.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        self.time
    }

    /// Between the farthest two voters, as agreed when the cell was founded.
    #[must_use]
    pub const fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// What the keyed state counts, of at most [`STATE_BYTES_MAX`].
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.keys.bytes()
    }

    /// A hash chained over every entry and what it did: two replicas that differ in it at one index have diverged, or
    /// read different logs. Of a refusal only its code counts, for its words may differ between versions.
    /// At a checkpoint it restarts from the hash of the whole state.
    #[must_use]
    pub const fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// The purpose that grants of candidates carry when this cell mends itself.
    #[must_use]
    pub const fn purpose(&self) -> ContentHash {
        ContentHash(self.cell.0)
    }

    /// The living member on that node; of two, while a wiped one rejoins, the newcomer.
    #[must_use]
    pub fn replica_of(&self, node: NodeId) -> Option<ReplicaId> {
        self.members.on(node)
    }

    /// Where a member is or, of the last [`LEFT_MAX`] that left, was.
    #[must_use]
    pub fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.members.node_of(replica)
    }

    /// The last [`LEFT_MAX`] members that left, and where they were.
    pub fn left(&self) -> impl Iterator<Item = (ReplicaId, NodeId)> {
        self.members.left()
    }

    /// The voters and where they are, as a replica that has left names them to who still asks it.
    #[must_use]
    pub fn heirs(&self) -> Vec<(ReplicaId, NodeId)> {
        self.members().filter(|member| member.votes).map(|member| (member.replica, member.node)).collect()
    }

    /// Voters and learners, by replica id.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// The learner that is joining and the member whose vote it is to take over: what `Repair::Promote` must name.
    #[must_use]
    pub fn joining(&self) -> Option<(ReplicaId, Option<ReplicaId>)> {
        self.members.joining()
    }

    /// Whether the newcomer that [`Self::joining`] names had [`JOIN_MAX`] of cell time, and may be replaced for that alone.
    #[must_use]
    pub fn is_joining_for_long(&self) -> bool {
        self.members.joins_since().is_some_and(|since| self.time > since + JOIN_MAX)
    }

    /// The copies that stand away, by replica id.
    pub fn copies(&self) -> impl Iterator<Item = &Member> {
        self.members.copies().map(|(member, _)| member)
    }

    /// What raft's membership shall become.
    #[must_use]
    pub fn target_membership(&self) -> Membership {
        self.members.target()
    }

    /// What the voters survive.
    #[must_use]
    pub fn grade(&self) -> Grade {
        self.members.grade()
    }

    /// What they survive while some of them are lost.
    pub(super) fn grade_without(&self, lost: impl Fn(NodeId) -> bool) -> Grade {
        self.members.grade_without(lost)
    }

    /// Leases not ended, by instance number.
    pub fn leases(&self) -> impl Iterator<Item = &LeaseInfo> {
        self.leases.iter()
    }

    /// Of the current release, with the scale that was set since.
    #[must_use]
    pub const fn policy(&self) -> &Policy {
        &self.policy
    }

    /// Retained releases, by number; the last is the current one.
    pub fn releases(&self) -> impl Iterator<Item = &ReleaseInfo> {
        self.releases.iter().map(|retained| &retained.info)
    }

    /// The bytes that retained releases name, and how many: a member keeps them.
    pub fn contents(&self) -> impl Iterator<Item = (ContentHash, u64)> {
        self.releases().filter_map(|release| release.workload.stored())
    }

    /// When the tenant ended the app; what is left is deleted [`REMOVAL_GRACE`] later.
    #[must_use]
    pub const fn removed(&self) -> Option<Timestamp> {
        self.removed
    }

    /// All of it, for a snapshot. Equal states give equal bytes.
    #[must_use]
    pub fn encode(&self) -> Blob {
        // A buffer that grew by doubling would briefly take the state's size twice.
        let mut bytes = Vec::with_capacity(usize::try_from(self.bytes()).unwrap_or(0) + 1024);
        codec::encode_onto(&mut bytes, self, &mut ());
        bytes.shrink_to_fit();
        bytes.into()
    }

    /// Reads what [`State::encode`] wrote, or a snapshot. Fields that a newer version added are passed over.
    ///
    /// # Errors
    /// When it is not a state, or of a format that this version does not know.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        const WHAT: &str = "state of a cell";
        let mut state: Self = codec::decode(WHAT, super::header::Header::split(bytes)?.1)?;
        if state.format != FORMAT {
            return Err(DecodeError { what: WHAT, why: format!("format {}, expected {FORMAT}", state.format) });
        }
        if !state.releases.is_sound() {
            return Err(DecodeError { what: WHAT, why: "no release, or not in order".to_owned() });
        }
        state.tenant_sessions.settle();
        state.data_sessions.settle();
        state.keys.settle();
        if let Some(responses) = &mut state.responses {
            responses.reindex();
        }
        Ok(state)
    }
}

impl Effects {
    fn quiet(outcome: Outcome) -> Self {
        Self { outcome, head_changed: false }
    }

    fn head(outcome: Outcome) -> Self {
        Self { outcome, head_changed: true }
    }

    fn refused(refusal: Refusal) -> Self {
        Self::quiet(Outcome::Refused(refusal))
    }
}

/// A definite refusal.
fn no(code: Code, detail: impl Into<String>) -> Refusal {
    Refusal::definite(code, detail)
}

/// What of an outcome goes into the digest.
fn mark(outcome: &Outcome) -> Blob {
    match outcome {
        Outcome::Refused(refusal) => codec::encode(&refusal.code),
        Outcome::Group(outcomes) => codec::encode(&outcomes.iter().map(mark).collect::<Vec<_>>()),
        Outcome::Released(_) | Outcome::Written { .. } | Outcome::Conflict { .. } | Outcome::Done => {
            codec::encode(outcome)
        }
    }
}
