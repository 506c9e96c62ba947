//! What happened to an app, and which nodes held it. From rules 22 on.
//!
//! Every replica derives both from the entries that it applies. They are read by query, and a [`Description`] carries
//! only their [`HistoryHead`].

mod event;
mod incident;
mod ledger;

use bocage_base::id::{ContentHash, NodeId};
use bocage_membership::identity::Signed;
use minicbor::{Decode, Encode};

use super::{Description, HostReport};

pub use event::{Change, Event, Location, Note, Reason};
pub use incident::Incident;
pub use ledger::{Ledger, Origin, Tenure};

/// What lets a daemon see that it has work to do, without loading the cell.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct HistoryHead {
    /// The id of the newest event.
    #[n(0)]
    pub newest: u64,
    /// The hash of the encoded [`Ledger`].
    #[n(1)]
    pub ledger: ContentHash,
    /// The app's nodes that are recorded as not responding.
    #[n(2)]
    pub unreachable: Vec<NodeId>,
    /// Nodes whose `HostAction::Endorse` of the present voters is still wanted.
    #[n(3)]
    pub endorsers: Vec<NodeId>,
}

/// A set of voters, endorsed by a majority of the set before it. The first follows the tenant's claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Handover {
    /// In ascending order.
    #[n(0)]
    pub voters: Vec<NodeId>,
    #[n(1)]
    pub endorsements: Vec<Signed<HostReport>>,
}

impl Description {
    /// `None` before rules 22, and for nodes outside the app.
    #[must_use]
    pub fn history(&self) -> Option<&HistoryHead> {
        self.hosting.as_ref()?.history.as_ref()
    }
}

/// The form in which sets of voters are compared and signed.
pub fn roster(nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    nodes.into_iter().collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}
