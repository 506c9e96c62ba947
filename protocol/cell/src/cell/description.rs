//! What a cell says of itself: the small head of its state, for routes, leases, status pages and the CLI.
use std::time::Duration;

use bocage_base::{
    codec,
    id::{CellId, InstanceId, NodeId, OperatorId, ReplicaId, TenantId},
    resources::{Jurisdiction, Site},
    time::Timestamp,
};
use bocage_membership::identity::PublicKey;
use bocage_scheduling::placement::{Grade, Policy};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{
    Line,
    command::{InstanceState, Served, Workload},
    secrets::Secrets,
};

/// A recovery that was made a millisecond later outranks so many entries more; one made a second later, a billion.
const ENTRIES_PER_MS: u64 = 1 << 20;

/// The head of a cell's state at one applied index.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Description {
    /// Which cell.
    #[n(0)]
    pub cell: CellId,
    /// Whose.
    #[n(1)]
    pub tenant: TenantId,
    /// The app's name.
    #[n(2)]
    pub app: String,
    /// See [`super::Entry::line`].
    #[n(3)]
    pub line: u64,
    /// The counter that fences all instances at once.
    #[n(4)]
    pub writer: u64,
    /// The rules in force.
    #[n(5)]
    pub rules: u32,
    /// What the voters survive; as the leader says it, while some of them are lost.
    #[n(6)]
    pub grade: Grade,
    /// Voters and learners, by replica id.
    #[n(7)]
    pub members: Vec<Member>,
    /// Retained releases, by number.
    #[n(8)]
    pub releases: Vec<ReleaseInfo>,
    /// The number of the current one.
    #[n(9)]
    pub current: u64,
    /// Leases not ended, by instance number.
    #[n(10)]
    pub leases: Vec<LeaseInfo>,
    /// What must stay true.
    #[n(11)]
    pub policy: Policy,
    /// The last applied index.
    #[n(12)]
    pub applied: u64,
    /// The highest stamp applied.
    #[n(13)]
    pub time: Timestamp,
    /// Environment of the current release.
    #[n(14)]
    pub env: Vec<(String, String)>,
    /// Hosts beside the self-certifying name.
    #[n(15)]
    pub domains: Vec<String>,
    /// Secrets, wrapped.
    #[n(16)]
    pub secrets: Secrets,
    /// The tenant ended the app then.
    #[n(17)]
    pub removed: Option<Timestamp>,
    /// Who leads, as the answering replica believes. Not agreed state.
    #[n(18)]
    pub leader: Option<NodeId>,
    /// How far each member's log is known to match, but for those that are lost. Known to the leader only; not agreed state.
    #[n(19)]
    pub progress: Vec<(ReplicaId, u64)>,
    /// Cell time since when each of `domains` is named, as far as the retained releases say.
    #[cbor(n(20), skip_if = "Vec::is_empty")]
    pub named: Vec<Timestamp>,
    /// When the recovery was made with which this line began; `None` on the first line.
    #[n(21)]
    pub recovered: Option<Timestamp>,
    /// Numbers of the retained releases whose `home` or `away` is not that of the current one: a rollback to one of them moves the app.
    #[cbor(n(22), skip_if = "Vec::is_empty")]
    pub elsewhere: Vec<u64>,
    /// `None` until something is recorded, and for nodes outside the app.
    #[n(23)]
    pub hosting: Option<Box<super::Hosting>>,
    /// `None` until the tenant claims the app.
    #[n(24)]
    pub authority: Option<Box<super::Authority>>,
    /// Of the current release. `None` if that predates the claim, and for nodes outside the app.
    #[n(25)]
    pub proof: Option<Box<super::ReleaseProof>>,
    /// `None` until a host reports load or `scale.min` is 0.
    #[n(26)]
    pub scaling: Option<Box<super::Scaling>>,
}

/// A member of a cell.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Member {
    /// Its id.
    #[n(0)]
    pub replica: ReplicaId,
    /// On which node.
    #[n(1)]
    pub node: NodeId,
    /// Of whom.
    #[n(2)]
    pub operator: OperatorId,
    /// What the operator is called.
    #[n(3)]
    pub operator_name: String,
    /// Where.
    #[n(4)]
    pub site: Site,
    /// Under which law.
    #[n(5)]
    pub jurisdiction: Jurisdiction,
    /// Votes, or learns.
    #[n(6)]
    pub votes: bool,
    /// Why it was placed there.
    #[n(7)]
    pub why: String,
    /// What secrets are sealed to for its node.
    #[n(8)]
    pub sealing: PublicKey,
}

/// A retained release.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct ReleaseInfo {
    /// From 1 up.
    #[n(0)]
    pub number: u64,
    /// What runs.
    #[n(1)]
    pub workload: Workload,
    /// Cell time when it became current first.
    #[n(2)]
    pub deployed: Timestamp,
    /// The number that a rollback made current again.
    #[n(3)]
    pub rolled_back_to: Option<u64>,
}

/// The right of a node to run one instance.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct LeaseInfo {
    /// Which instance.
    #[n(0)]
    pub instance: InstanceId,
    /// On which node.
    #[n(1)]
    pub node: NodeId,
    /// Of whom.
    #[n(2)]
    pub operator: OperatorId,
    /// What the operator is called.
    #[n(3)]
    pub operator_name: String,
    /// Where.
    #[n(4)]
    pub site: Site,
    /// Under which law.
    #[n(5)]
    pub jurisdiction: Jurisdiction,
    /// Fences a stale holder.
    #[n(6)]
    pub generation: u64,
    /// Valid so long after each renewal, on the holder's own clock from the moment it asked.
    #[cbor(n(7), with = "codec::duration_ms")]
    pub duration: Duration,
    /// Cell time of the last renewal.
    #[n(8)]
    pub renewed: Timestamp,
    /// What its host says.
    #[n(9)]
    pub state: InstanceState,
    /// Why it was placed there.
    #[n(10)]
    pub why: String,
    /// What secrets are sealed to for its node.
    #[n(11)]
    pub sealing: PublicKey,
    /// What it serves, if its host says so.
    #[n(12)]
    pub served: Option<Served>,
    /// It is to end: cell time of that decision, and then of its first renewal since. It still writes, but `state` is never `Running` again, so no edge
    /// sends it anything new.
    #[n(13)]
    pub retired: Option<Timestamp>,
    /// From its last renewal.
    #[n(14)]
    pub load: Option<super::InstanceLoad>,
}

impl Member {
    /// Whether `policy` has no place for it under its law: a vote stands at home, a copy also away.
    #[must_use]
    pub fn is_misplaced(&self, policy: &Policy) -> bool {
        if self.votes { !policy.is_home(self.jurisdiction) } else { !policy.allows(self.jurisdiction) }
    }
}

impl Description {
    /// The index of the state that a genesis makes.
    pub const GENESIS: u64 = 1;

    /// Whether somebody is known to lead the cell, or to have led it. A founding that was broken off leaves cells that nobody ever does.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        Self::shows_a_beginning(self.leader, self.rank())
    }

    /// The same, by those parts of a description that tell.
    #[must_use]
    pub const fn shows_a_beginning(leader: Option<NodeId>, rank: u64) -> bool {
        leader.is_some() || rank > Self::GENESIS
    }

    /// On which line it was made.
    #[must_use]
    pub const fn which_line(&self) -> Line {
        Line { number: self.line, recovered: self.recovered }
    }

    /// Of two descriptions of a cell the greater is the newer: the line that stands outranks another, which may have applied more.
    #[must_use]
    pub const fn position(&self) -> (Line, u64) {
        (self.which_line(), self.applied)
    }

    /// [`Self::position`] among lines of one number, for frames and records, which have one integer for it. On the first line it is the
    /// applied index.
    #[must_use]
    pub fn rank(&self) -> u64 {
        let made_ms = self.recovered.map_or(0, |made| made.0);
        made_ms.saturating_mul(ENTRIES_PER_MS).saturating_add(self.applied)
    }

    /// The nodes that vote.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|member| member.votes).map(|member| member.node)
    }

    /// The current release.
    #[must_use]
    pub fn release(&self) -> Option<&ReleaseInfo> {
        self.releases.iter().find(|release| release.number == self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::{State, fixture};

    fn of_second_line(made_ms: u64, applied: u64) -> Description {
        let first = State::found(&fixture::genesis(&fixture::hosts(3))).expect("three hosts found it").description();
        assert_eq!(first.rank(), first.applied);
        Description { line: 2, recovered: Some(Timestamp(made_ms)), applied, ..first }
    }

    #[test]
    fn of_two_lines_of_one_number_the_later_one_outranks_though_it_has_applied_less() {
        let made_ms = 1_800_000_000_000;
        let (earlier, later) = (of_second_line(made_ms, 1_000_000_000), of_second_line(made_ms + 1_000, 5));
        assert!(earlier.position() < later.position() && earlier.rank() < later.rank());
        assert!(later.rank() < of_second_line(made_ms + 1_000, 6).rank());
        assert_eq!(of_second_line(u64::MAX, u64::MAX).rank(), u64::MAX, "a peer may say so");
    }

    #[test]
    fn when_its_line_began_is_read_back_behind_a_field_that_is_left_out_when_empty() {
        let description = Description { named: Vec::new(), ..of_second_line(7, 9) };
        let read: Description =
            codec::decode("description", &codec::encode(&description)).expect("it was encoded here");
        assert_eq!(read, description);
    }
}
