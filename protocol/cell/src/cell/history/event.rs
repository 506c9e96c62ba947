//! The entries of an app's timeline. They hold facts, and the reader words them, so wording can change freely.

use bocage_base::{
    id::{NodeId, OperatorId},
    resources::{Jurisdiction, Money, Site},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use crate::cell::{Evidence, GrowthLimit, LeaseInfo, Member};

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Event {
    /// Rises with each event, also across recoveries.
    #[n(0)]
    pub id: u64,
    /// Cell time.
    #[n(1)]
    pub time: Timestamp,
    #[n(2)]
    pub change: Change,
}

/// A node, as its operator's certificate described it when it joined the app.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Location {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub operator_id: OperatorId,
    #[n(2)]
    pub operator: String,
    #[n(3)]
    pub site: Site,
    #[n(4)]
    pub jurisdiction: Jurisdiction,
}

/// What an entry changed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Change {
    #[n(0)]
    Created {
        #[n(0)]
        voters: u64,
    },
    /// The cell reached rules 22. Nothing earlier is known.
    #[n(1)]
    RecordingBegan,
    #[n(2)]
    Deployed {
        #[n(0)]
        release: u64,
        #[n(1)]
        rolled_back_to: Option<u64>,
    },
    #[n(3)]
    Scaled {
        #[n(0)]
        min: u32,
        #[n(1)]
        max: u32,
    },
    #[n(4)]
    Autoscaled {
        #[n(0)]
        from: u32,
        #[n(1)]
        to: u32,
    },
    #[n(5)]
    GrowthLimited(#[n(0)] GrowthLimit),
    /// A restart is the same command.
    #[n(6)]
    SecretsChanged,
    #[n(7)]
    Deleted,
    /// `is_failover`: it replaces an instance on an unreachable node, within one recovery epoch.
    #[n(8)]
    InstanceStarted {
        #[n(0)]
        at: Location,
        #[n(1)]
        instance: u64,
        #[n(2)]
        release: u64,
        #[n(3)]
        is_failover: bool,
    },
    /// `serving`: the earlier release that it still runs.
    #[n(9)]
    InstanceFailed {
        #[n(0)]
        at: Location,
        #[n(1)]
        instance: u64,
        #[n(2)]
        error: String,
        #[n(3)]
        serving: Option<u64>,
    },
    #[n(10)]
    InstanceStopped {
        #[n(0)]
        at: Location,
        #[n(1)]
        instance: u64,
        #[n(2)]
        reason: Reason,
    },
    #[n(11)]
    NodeLost(#[n(0)] Location),
    #[n(12)]
    NodeReturned(#[n(0)] Location),
    #[n(13)]
    ReplicaAdded {
        #[n(0)]
        at: Location,
        #[n(1)]
        is_read_replica: bool,
        #[n(2)]
        replaces: Option<Location>,
        #[n(3)]
        reason: Reason,
    },
    /// `reachable` and `wanted` count voters.
    #[n(14)]
    ReplicaPromoted {
        #[n(0)]
        at: Location,
        #[n(1)]
        reachable: u64,
        #[n(2)]
        wanted: u32,
    },
    #[n(15)]
    ReplicaRemoved(#[n(0)] Location),
    #[n(16)]
    MoveRequested {
        #[n(0)]
        from: Location,
        #[n(1)]
        reason: String,
    },
    /// Entries after `state_of` are lost.
    #[n(17)]
    Recovered {
        #[n(0)]
        epoch: u64,
        #[n(1)]
        state_of: Timestamp,
    },
    #[n(18)]
    BudgetSet(#[n(0)] Option<Money>),
    /// Whether this month's use has reached the budget.
    #[n(19)]
    BudgetReached(#[n(0)] bool),
    #[n(20)]
    SuspensionAnnounced {
        #[n(0)]
        from: Timestamp,
        #[n(1)]
        reason: String,
    },
    #[n(21)]
    Suspended,
    #[n(22)]
    SuspensionLifted,
    /// One node's own observation, which the other replicas cannot check.
    #[n(23)]
    Noted {
        #[n(0)]
        by: Location,
        #[n(1)]
        note: Note,
    },
}

/// What a node observes outside the log.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Note {
    /// `service` is `None` for a component.
    #[n(0)]
    Crashed {
        #[n(0)]
        service: Option<String>,
        #[n(1)]
        error: String,
    },
    #[n(1)]
    CertificateIssued {
        #[n(0)]
        hostname: String,
        #[n(1)]
        expires: Timestamp,
    },
    #[n(2)]
    CertificateFailed {
        #[n(0)]
        hostname: String,
        #[n(1)]
        error: String,
    },
    #[n(3)]
    JobFailed {
        #[n(0)]
        job: String,
        #[n(1)]
        error: String,
    },
}

/// The kind of evidence behind a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Reason {
    #[n(0)]
    Policy,
    #[n(1)]
    Down,
    #[n(2)]
    LeaseExpired,
    #[n(3)]
    DiskLost,
    #[n(4)]
    Revoked,
    #[n(5)]
    Drained,
}

impl From<&Evidence> for Reason {
    fn from(evidence: &Evidence) -> Self {
        match evidence {
            Evidence::Policy => Self::Policy,
            Evidence::Down(_) | Evidence::Missed => Self::Down,
            Evidence::Silent => Self::LeaseExpired,
            Evidence::Wiped(_) => Self::DiskLost,
            Evidence::Revoked(_) => Self::Revoked,
            Evidence::Drain(_) => Self::Drained,
        }
    }
}

impl Location {
    /// Such as `alder in Roubaix (FR)`. For Bocage's own crates.
    #[doc(hidden)]
    #[must_use]
    pub fn named(&self) -> String {
        format!("{} in {} ({})", self.operator, self.site, self.jurisdiction)
    }
}

impl From<&Member> for Location {
    fn from(it: &Member) -> Self {
        let (operator, site) = (it.operator_name.clone(), it.site.clone());
        Self { node: it.node, operator_id: it.operator, operator, site, jurisdiction: it.jurisdiction }
    }
}

impl From<&LeaseInfo> for Location {
    fn from(it: &LeaseInfo) -> Self {
        let (operator, site) = (it.operator_name.clone(), it.site.clone());
        Self { node: it.node, operator_id: it.operator, operator, site, jurisdiction: it.jurisdiction }
    }
}
