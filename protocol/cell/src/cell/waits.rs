//! Why an app lacks an instance, a replica or a successor: what is short, and where.
//!
//! An entry can outlive its cause, so `status` shows it only while the app lacks what was wanted.

use bocage_base::{codec, id::NodeId};
use bocage_scheduling::internal::Obstacle;
use minicbor::{Decode, Encode};

use super::{Description, HostAction, Need, Seeking, history::Location};

/// Nodes that are recorded for each thing that an app waits for. Further ones are left out.
const NODES_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Wanted {
    #[n(0)]
    Instance,
    #[n(1)]
    Replica,
    #[n(2)]
    Successor,
}

/// One node that could not provide it. It has no amounts, which would rewrite the record whenever they changed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Wait {
    #[n(0)]
    pub wanted: Wanted,
    #[n(1)]
    pub at: Location,
    #[n(2)]
    pub obstacle: Obstacle,
}

/// Ordered by what is wanted, then by node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Waits(#[n(0)] Vec<Wait>);

impl Wanted {
    /// `None` for a read replica, without which the app is still whole.
    #[must_use]
    pub const fn by(need: &Need) -> Option<Self> {
        match need.role {
            Seeking::Instance => Some(Self::Instance),
            Seeking::Replica => Some(Self::Replica),
            Seeking::Copy => None,
        }
    }
}

impl Waits {
    const KEY: &str = "waits/1";

    #[must_use]
    pub fn of(app: &Description) -> Self {
        let record = app.annotation(Self::KEY);
        record.and_then(|record| codec::decode(Self::KEY, &record.value).ok()).unwrap_or_default()
    }

    pub fn for_a(&self, wanted: Wanted) -> impl Iterator<Item = &Wait> {
        self.0.iter().filter(move |wait| wait.wanted == wanted)
    }

    /// Replaces the entries for `wanted`, or `only` that of one node. `None`: the record would not change.
    #[must_use]
    pub fn update(app: &Description, wanted: Wanted, only: Option<NodeId>, found: Vec<Wait>) -> Option<HostAction> {
        let before = Self::of(app);
        let (others, same): (Vec<_>, Vec<_>) = before.0.iter().cloned().partition(|wait| wait.wanted != wanted);
        // A single node is asked only while it is a member.
        let stays = |wait: &Wait| only.is_some_and(|node| node != wait.at.node) && app.is_hosted_by(wait.at.node);
        let mut same: Vec<_> = same.into_iter().filter(stays).chain(found).collect();
        same.sort_by_key(|wait| wait.at.node);
        same.truncate(NODES_MAX);
        let mut after = Self([others, same].concat());
        after.0.sort_by_key(|wait| (wait.wanted, wait.at.node));
        let expected = app.annotation(Self::KEY).map_or(0, |record| record.version);
        (after != before).then(|| HostAction::Annotate {
            key: Self::KEY.into(),
            expected,
            value: codec::encode(&after),
        })
    }
}
