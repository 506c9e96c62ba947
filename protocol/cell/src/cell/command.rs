//! What enters a cell's log, who must have signed it, and what it answers.
//!
//! Authority, checked at apply by every replica from the entry and the state alone:
//!
//! | command | signed by | re-checked at apply |
//! |---|---|---|
//! | `Tenant` | the tenant's current key, or a delegate | tenant, cell, op, bounds, bytes durable for a release |
//! | `Data` | the node that holds the instance's lease | line, writer, generation, lease not ended, bounds |
//! | `Group` | as `Data` | as `Data`, for each batch; from rules 23 on |
//! | `Renew` | the node that holds the lease | generation, lease not ended |
//! | `Repair` | the leader; carries evidence | verdict, certificate, admission, grant, spread, home |
//! | `Support` | the member that announces | member, rules version |
//! | `Miss` | the voter that misses a member | voter, member, its last word; from rules 5 on |
//! | `Rewrap` | a node with a vote, copy or lease that can open the secrets | line, data key, for whom; no name or length changes; from rules 8 on |
//! | `SetBack` | a voter whose clock is far behind cell time | voter, that very cell time, how often it was set back; from rules 9 on |
//! | `Report` | a member or lease holder | cell, line, signer, bounds; from rules 19 on |
//! | `Succeed` | the tenant's new key, and the one before or recovery keys | tenant, what is known of its keys; from rules 2 on |
use bocage_base::{
    codec::Blob,
    id::{CellId, ContentHash, InstanceId, OpId, ReplicaId, TenantId},
    refusal::Refusal,
    time::Timestamp,
};
use bocage_membership::identity::{Envelope, Envelopes, Lineage, Signed, Statement};
use bocage_scheduling::placement::Policy;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{
    genesis::Receipt,
    repair::Repair,
    secrets::{Rewrap, Secrets},
    state::{RULES_OF_DATA_KEYS, RULES_OF_GROUPS, RULES_OF_HOSTING, RULES_OF_KEYS, RULES_OF_MISSES, RULES_OF_SET_BACK},
};

/// One entry of a cell's log, as proposed by a leader.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Entry {
    /// The leader's wall clock when it proposed; cell time is the highest stamp since it was last set back.
    #[n(0)]
    pub stamp: Timestamp,
    /// The line it was proposed on.
    #[n(1)]
    pub line: u64,
    /// The rules version it is to be applied by.
    #[n(2)]
    pub rules: u32,
    /// What to do.
    #[n(3)]
    pub command: Command,
}

/// A change of a cell's agreed state.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// The tenant wants something.
    #[n(0)]
    Tenant {
        /// Signed before its bytes were placed.
        #[n(0)]
        signed: Signed<TenantCommand>,
        /// Of a release: where its bytes are durable, a majority of voters and one more site. Else empty.
        #[n(1)]
        receipts: Vec<Signed<Receipt>>,
    },
    /// An instance writes.
    #[n(1)]
    Data(#[n(0)] Signed<DataBatch>),
    /// A host keeps its lease.
    #[n(2)]
    Renew(#[n(0)] Signed<Renewal>),
    /// The cell mends itself.
    #[n(3)]
    Repair(#[n(0)] Box<Repair>),
    /// A member supports a newer rules version.
    #[n(4)]
    Support(#[n(0)] Signed<Support>),
    /// The tenant has another key: the one before is dead. From rules 2 on.
    #[n(5)]
    Succeed(#[n(0)] Box<Lineage>),
    /// A voter misses a member, or does so no more. From rules 5 on.
    #[n(6)]
    Miss(#[n(0)] Signed<Missed>),
    /// A holder cares for the app's secrets. From rules 8 on.
    #[n(7)]
    Rewrap(#[n(0)] Signed<Rewrap>),
    /// A voter finds cell time far ahead of its clock. From rules 9 on.
    #[n(8)]
    SetBack(#[n(0)] Signed<SetBack>),
    /// From rules 19 on.
    #[n(9)]
    Report(#[n(0)] Signed<super::HostReport>),
    /// From rules 23 on.
    #[n(10)]
    Group(#[n(0)] Signed<super::DataGroup>),
}

impl Command {
    /// From which rules on there is such a command: a member of an earlier version cannot read it, and would skip it.
    #[must_use]
    pub const fn since(&self) -> u32 {
        match self {
            Self::Tenant { .. } | Self::Data(_) | Self::Renew(_) | Self::Repair(_) | Self::Support(_) => 1,
            Self::Succeed(_) => RULES_OF_KEYS,
            Self::Miss(_) => RULES_OF_MISSES,
            Self::Rewrap(_) => RULES_OF_DATA_KEYS,
            Self::SetBack(_) => RULES_OF_SET_BACK,
            Self::Report(_) => RULES_OF_HOSTING,
            Self::Group(_) => RULES_OF_GROUPS,
        }
    }
}

/// What a tenant signs.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct TenantCommand {
    /// Whose.
    #[n(0)]
    pub tenant: TenantId,
    /// For which cell; `None` only for the release that founds one.
    #[n(1)]
    pub cell: Option<CellId>,
    /// Makes a retry harmless.
    #[n(2)]
    pub op: OpId,
    /// When it was signed; refused when more than a day from cell time.
    #[n(3)]
    pub issued: Timestamp,
    /// What.
    #[n(4)]
    pub action: TenantAction,
}

impl Statement for TenantCommand {
    const DOMAIN: &'static str = "bocage/v1/tenant-command";
}

/// What a tenant may want.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum TenantAction {
    /// Deploy a new release.
    #[n(0)]
    Release(#[n(0)] Box<Release>),
    /// Make an earlier release current again, as a new number.
    #[n(1)]
    Rollback {
        /// The number to go back to.
        #[n(0)]
        to: u64,
    },
    /// Change how many instances run.
    #[n(2)]
    Scale {
        /// At least.
        #[n(0)]
        min: u32,
        /// At most.
        #[n(1)]
        max: u32,
    },
    /// Write keys, all or none.
    #[n(3)]
    Write(#[n(0)] Vec<Write>),
    /// Replace the app's secrets.
    #[n(4)]
    Secrets(#[n(0)] Secrets),
    /// End the app. State is kept for its grace period (7 days of cell time), then deleted.
    #[n(5)]
    Remove,
    /// Claim the app, or change its domains or deploy tokens. From rules 20 on.
    #[n(6)]
    Authority(#[n(0)] Box<super::AuthorityAction>),
}

/// One immutable version of an app.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Release {
    /// The app's name: 1 to 63 characters of `a-z0-9-`, a DNS label.
    #[n(0)]
    pub app: String,
    /// What runs.
    #[n(1)]
    pub workload: Workload,
    /// Given to the instance (`wasi:config`). At most 64 KiB in all.
    #[n(2)]
    pub env: Vec<(String, String)>,
    /// What must stay true.
    #[n(3)]
    pub policy: Policy,
    /// Hosts beside `app.tenant.zone`. Of several tenants who name one, the first has it.
    #[n(4)]
    pub domains: Vec<String>,
}

/// What runs.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Workload {
    /// A WASM component that exports `wasi:http/incoming-handler`.
    #[n(0)]
    Component {
        /// Its bytes.
        #[n(0)]
        hash: ContentHash,
        /// How many.
        #[n(1)]
        size_bytes: u64,
    },
    /// One or more containers.
    #[n(1)]
    Container {
        /// `ROOT/SIZE` of the blob tree with their description and layers. It is text, which every release can decode.
        #[n(0)]
        image: String,
    },
    /// A static site.
    #[n(2)]
    Site {
        /// Root of its file tree.
        #[n(0)]
        hash: ContentHash,
        /// How many bytes in all.
        #[n(1)]
        size_bytes: u64,
    },
}

impl Workload {
    /// Containers whose description and layers are this blob tree.
    #[must_use]
    pub fn containers(root: ContentHash, size_bytes: u64) -> Self {
        Self::Container { image: format!("{root}/{size_bytes}") }
    }

    /// The hash and size of its component or blob tree. `None`: it is malformed.
    #[must_use]
    pub fn stored(&self) -> Option<(ContentHash, u64)> {
        let Self::Container { image } = self else { return self.content() };
        let (root, size) = image.split_once('/').filter(|(_, size)| size.len() <= 20)?;
        Some((root.parse().ok()?, size.parse().ok()?))
    }

    /// As [`Self::stored`], but `None` for containers.
    #[must_use]
    pub const fn content(&self) -> Option<(ContentHash, u64)> {
        match self {
            Self::Component { hash, size_bytes } | Self::Site { hash, size_bytes } => Some((*hash, *size_bytes)),
            Self::Container { .. } => None,
        }
    }
}

/// One change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Write {
    /// Put a value.
    #[n(0)]
    Set {
        /// The store's name, 1 to 64 bytes.
        #[n(0)]
        store: String,
        /// 1 to 1,024 bytes.
        #[n(1)]
        key: String,
        /// At most 1 MiB.
        #[n(2)]
        value: Blob,
    },
    /// Take a key away; harmless when it is not there.
    #[n(1)]
    Delete {
        /// The store's name.
        #[n(0)]
        store: String,
        /// The key.
        #[n(1)]
        key: String,
    },
    /// Put or take away only if the key's version is `expected`; else the whole batch changes nothing.
    #[n(2)]
    Swap {
        /// The store's name.
        #[n(0)]
        store: String,
        /// The key.
        #[n(1)]
        key: String,
        /// The version that was read; 0: the key is absent.
        #[n(2)]
        expected: u64,
        /// `None` takes it away.
        #[n(3)]
        value: Option<Blob>,
    },
    /// Add to a decimal integer; an absent key counts as 0.
    #[n(3)]
    Increment {
        /// The store's name.
        #[n(0)]
        store: String,
        /// The key.
        #[n(1)]
        key: String,
        /// May be negative; saturates.
        #[n(2)]
        delta: i64,
    },
}

/// Writes of one instance, signed by its node under its lease.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct DataBatch {
    /// Which cell.
    #[n(0)]
    pub cell: CellId,
    /// On which line.
    #[n(1)]
    pub line: u64,
    /// Under which writer.
    #[n(2)]
    pub writer: u64,
    /// Which instance.
    #[n(3)]
    pub instance: InstanceId,
    /// Under which generation of its lease.
    #[n(4)]
    pub generation: u64,
    /// Makes a retry harmless.
    #[n(5)]
    pub op: OpId,
    /// All or none, at most 64.
    #[n(6)]
    pub writes: Vec<Write>,
}

impl Statement for DataBatch {
    const DOMAIN: &'static str = "bocage/v1/data-batch";
}

/// A host keeps its lease.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Renewal {
    /// Which instance.
    #[n(0)]
    pub instance: InstanceId,
    /// Under which generation.
    #[n(1)]
    pub generation: u64,
    /// On which line.
    #[n(2)]
    pub line: u64,
    /// What the host says of the instance.
    #[n(3)]
    pub state: InstanceState,
    /// Rises with each renewal of one lease.
    #[n(4)]
    pub serial: u64,
    /// What it serves, if it does. Earlier versions do not say; kept from rules 8 on.
    #[n(5)]
    pub served: Option<Served>,
    /// The newest release that the host knows of: a failure that it tells of is that one's. Earlier versions do not say; from rules 10 on
    /// the failure of a release that is no longer current is not kept.
    #[n(6)]
    pub knows: Option<u64>,
    /// `None`: it is not parked, and has little or no load. Kept from rules 21 on.
    #[n(7)]
    pub load: Option<super::InstanceLoad>,
}

/// The release that an instance serves: an earlier one than the current while that one starts, or because it did not start.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Served {
    /// Its number.
    #[n(0)]
    pub release: u64,
    /// Why what was to follow did not start.
    #[n(1)]
    pub stuck: Option<String>,
}

impl Statement for Renewal {
    const DOMAIN: &'static str = "bocage/v1/renewal";
}

/// What a host says of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InstanceState {
    /// It takes no requests: fetching or compiling, or about to be missed.
    #[n(0)]
    Starting,
    /// Serves.
    #[n(1)]
    Running,
    /// Cannot start, and why.
    #[n(2)]
    Failed(#[n(0)] String),
}

/// A member announces that it can apply by newer rules.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Support {
    /// In which cell.
    #[n(0)]
    pub cell: CellId,
    /// Which member.
    #[n(1)]
    pub replica: ReplicaId,
    /// Up to which version.
    #[n(2)]
    pub rules: u32,
    /// Its node knows how the mesh was founded, so strangers can be told from members.
    #[n(3)]
    pub founded: Option<bool>,
}

impl Statement for Support {
    const DOMAIN: &'static str = "bocage/v1/support";
}

/// A voter's word on a member that it has had no link to for long.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Missed {
    /// In which cell.
    #[n(0)]
    pub cell: CellId,
    /// Who says so.
    #[n(1)]
    pub voter: ReplicaId,
    /// Of whom.
    #[n(2)]
    pub member: ReplicaId,
    /// It misses it; or it is linked to it again.
    #[n(3)]
    pub missed: bool,
    /// Later words of a voter go before earlier ones.
    #[n(4)]
    pub made: Timestamp,
}

impl Statement for Missed {
    const DOMAIN: &'static str = "bocage/v1/missed";
}

/// A voter's word that cell time is more than 30 s ahead of its clock. Once most voters have said so, it is set back.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SetBack {
    /// In which cell.
    #[n(0)]
    pub cell: CellId,
    /// Who says so.
    #[n(1)]
    pub voter: ReplicaId,
    /// How often it was set back before: a word is not used twice.
    #[n(2)]
    pub done: u64,
    /// Cell time, as it stands. The word is void once that has moved.
    #[n(3)]
    pub from: Timestamp,
    /// The voter's clock.
    #[n(4)]
    pub to: Timestamp,
}

impl Statement for SetBack {
    const DOMAIN: &'static str = "bocage/v1/set-back";
}

/// What a command did, remembered for its session: a retry gets the same.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Outcome {
    /// A release (or rollback) became current under this number.
    #[n(0)]
    Released(#[n(0)] u64),
    /// The writes were made. For each `Increment` in order its new value.
    #[n(1)]
    Written {
        /// Their version. See also [`super::OVERWRITTEN`].
        #[n(0)]
        version: u64,
        /// New values of increments.
        #[n(1)]
        counters: Vec<i64>,
    },
    /// A `Swap` found another version; nothing changed.
    #[n(2)]
    Conflict {
        /// What is there now; 0: absent.
        #[n(0)]
        version: u64,
    },
    /// Done; there is nothing to say.
    #[n(3)]
    Done,
    /// Not done, all replicas alike.
    #[n(4)]
    Refused(#[n(0)] Refusal),
    /// One outcome for each batch of a `Command::Group`. Only the lease holder's state machine sees it.
    #[n(5)]
    Group(#[cbor(n(0), decode_with = "super::group::decode_outcomes")] Vec<Outcome>),
}

impl Write {
    /// The store that it names.
    #[must_use]
    pub fn store(&self) -> &str {
        match self {
            Self::Set { store, .. }
            | Self::Delete { store, .. }
            | Self::Swap { store, .. }
            | Self::Increment { store, .. } => store,
        }
    }
}

impl Envelopes for Command {
    fn envelopes<'a>(&'a self, into: &mut Vec<&'a Envelope>) {
        match self {
            Self::Tenant { signed, receipts } => {
                into.push(signed.envelope());
                into.extend(receipts.iter().map(Signed::envelope));
            }
            Self::Data(signed) => into.push(signed.envelope()),
            Self::Group(signed) => into.push(signed.envelope()),
            Self::Renew(signed) => into.push(signed.envelope()),
            Self::Support(signed) => into.push(signed.envelope()),
            Self::Miss(signed) => into.push(signed.envelope()),
            Self::Rewrap(signed) => into.push(signed.envelope()),
            Self::SetBack(signed) => into.push(signed.envelope()),
            Self::Report(signed) => into.push(signed.envelope()),
            Self::Succeed(lineage) => lineage.envelopes(into),
            Self::Repair(repair) => match &**repair {
                Repair::AddLearner { evidence, candidate, grant, .. }
                | Repair::AddCopy { evidence, candidate, grant, .. } => {
                    evidence.envelopes(into);
                    candidate.envelopes(into);
                    into.push(grant.envelope());
                }
                Repair::GrantLease { candidate, grant, relieves } => {
                    candidate.envelopes(into);
                    into.push(grant.envelope());
                    into.extend(relieves.iter().map(|relief| relief.presence.envelope()));
                }
                Repair::EndLease { evidence, .. } | Repair::EndCopy { evidence, .. } => evidence.envelopes(into),
                Repair::Promote { .. } | Repair::RetireLease { .. } => {}
            },
        }
    }
}
