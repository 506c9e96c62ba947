//! What routers say to each other, and the record that names a host's cell.
use minicbor::{Decode, Encode};

use crate::{
    cell::Description,
    id::{CellId, InstanceId, NodeId, TenantId},
    identity::{Envelope, Envelopes},
    placement::HttpPolicy,
    record::Subject,
    resources::Jurisdiction,
    time::Timestamp,
};

/// The content of a binding record: host → cell genesis, and whom to ask.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Binding {
    /// Lower case, without port.
    #[n(0)]
    pub host: String,
    /// Which cell answers for it.
    #[n(1)]
    pub cell: CellId,
    /// Whose.
    #[n(2)]
    pub tenant: TenantId,
    /// The app's name.
    #[n(3)]
    pub app: String,
    /// Nodes that vote, and behind them those that hold copies away; and where each stands.
    #[n(4)]
    pub voters: Vec<(NodeId, Jurisdiction)>,
    /// Empty. Earlier versions expect it; where a voter's node can be reached is asked where it stands.
    #[n(5)]
    pub addresses: Vec<(NodeId, Vec<String>)>,
    /// The app claims the host no more: it is free.
    #[n(6)]
    pub ended: Option<bool>,
    /// Since when the app claims the host: of several tenants, the first has it. Earlier versions do not say.
    #[n(7)]
    pub since: Option<Timestamp>,
    /// When the recovery was made with which the cell's line began: two lines may have one number. Earlier versions do not say.
    #[n(8)]
    pub recovered: Option<Timestamp>,
}

impl Binding {
    /// Whom its record is about: a host at a cell. An app that is deployed anew under its old name has another cell, and what the
    /// first one said must not outrank it.
    #[must_use]
    pub fn subject(&self) -> Subject {
        Subject::of(&[self.host.as_bytes(), &self.cell.0].concat())
    }

    /// Whether its app answers for the host no more.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.ended == Some(true)
    }
}

/// A frame of routing.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Message {
    /// An edge wants to know who serves a cell, now and on each change, for five minutes.
    #[n(0)]
    Subscribe {
        /// Which cell.
        #[n(0)]
        cell: CellId,
    },
    /// What a voter says.
    #[n(1)]
    Update(#[n(0)] Update),
    /// The asked node has no replica of that cell.
    #[n(2)]
    Unknown {
        /// Which cell.
        #[n(0)]
        cell: CellId,
    },
}

/// Who serves a cell, as of one applied index.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Update {
    /// Which cell.
    #[n(0)]
    pub cell: CellId,
    /// Its line.
    #[n(1)]
    pub line: u64,
    /// See [`crate::cell::Description::rank`]: an older update changes nothing.
    #[n(2)]
    pub rank: u64,
    /// Instances that may serve.
    #[n(3)]
    pub instances: Vec<(InstanceId, u64, NodeId)>,
    /// Nodes that vote.
    #[n(4)]
    pub voters: Vec<NodeId>,
    /// Who leads, as the sender believes.
    #[n(5)]
    pub leader: Option<NodeId>,
    /// Hosts that the app answers for.
    #[n(6)]
    pub hosts: Vec<String>,
    /// The tenant ended the app.
    #[n(7)]
    pub removed: bool,
    /// The tenant lets no instance run: `scale.max` is 0. Said only if so; earlier versions do not say.
    #[n(8)]
    pub stopped: Option<bool>,
    /// The app's HTTP settings, if it has any.
    #[n(9)]
    pub http: Option<HttpPolicy>,
    /// Numbers of the instances outside the app's home, if there are any.
    #[n(10)]
    pub remote: Option<Vec<u64>>,
}

impl Update {
    /// See [`Description::has_begun`].
    pub(super) const fn has_begun(&self) -> bool {
        Description::shows_a_beginning(self.leader, self.rank)
    }
}

impl Envelopes for Message {
    fn envelopes<'a>(&'a self, _: &mut Vec<&'a Envelope>) {}
}
