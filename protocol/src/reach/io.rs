//! What may happen to reach, and what it asks of its node.
use std::{sync::Arc, time::Duration};

use super::{Message, Source};
use crate::{
    codec::Common,
    frame::{Frame, Hello},
    id::{CellId, DiskId, NodeId, TransferId},
    identity::{Admitted, Certified, Envelope, NodeIdentity},
    io::{LinkChange, Path},
    membership::{Address, GatesOf},
    notice::Notice,
    record::Keyring,
    resources::Jurisdiction,
};

/// Why a link is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wanter {
    /// Configured as a first contact; wanted until anybody is linked.
    Bootstrap,
    /// The overlay, for one.
    Membership,
    /// This node watches whether it lives.
    Observation,
    /// A member or host of a cell here.
    Cells,
    /// Requests for apps go there.
    Routes,
    /// It relays, and this node needs a relay.
    Relay,
    /// Bytes come from there.
    Transfer(TransferId),
    /// It may know where this one is.
    Find(NodeId),
    /// It may hold something of this cell.
    Survey(CellId),
    /// It is to take over what this node wrote to the converging stores of this cell's app.
    HandOver(CellId),
    /// The driver opens streams to it.
    Driver,
    /// The driver has statements for it.
    Billing,
}

/// Input of reach.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// The transport says.
    Link {
        /// With whom.
        peer: NodeId,
        /// What.
        change: LinkChange,
    },
    /// A peer introduces itself.
    Hello {
        /// The node that the transport authenticated.
        from: NodeId,
        /// What it says.
        hello: Box<Hello>,
    },
    /// A part wants a link, or no longer.
    Want {
        /// Which part.
        by: Wanter,
        /// To whom.
        peer: NodeId,
        /// Addresses that it knows.
        addresses: Vec<Address>,
        /// Wanted.
        wanted: bool,
    },
    /// Somebody can be found there.
    Addresses {
        /// Who.
        peer: NodeId,
        /// Where, best first.
        addresses: Common<Vec<Address>>,
        /// Who says so.
        source: Source,
    },
    /// Others hear somebody again who was taken for dead here.
    Lives(NodeId),
    /// Somebody stands in this jurisdiction: there he is looked for.
    Stands {
        /// Who.
        peer: NodeId,
        /// Where.
        law: Jurisdiction,
    },
    /// The gates known, of all jurisdictions: whom to ask where nobody is linked.
    Gates(Vec<(Jurisdiction, GatesOf)>),
    /// Somebody relays for members that cannot be dialled, or no longer: it signed that.
    Relays {
        /// Who.
        peer: NodeId,
        /// It does.
        willing: bool,
    },
    /// A peer asks or says where somebody is.
    Received {
        /// The node that the transport authenticated.
        from: NodeId,
        /// What it says.
        message: Message,
    },
    /// A part sends a frame.
    Send {
        /// To whom.
        to: NodeId,
        /// What.
        frame: Frame,
    },
    /// Who counts. The first is everybody.
    Counted(Admitted),
    /// By what this node's operator was admitted: part of each introduction from now on.
    Credentials(Vec<Envelope>),
    /// What is known of keys changed.
    Keys(Arc<Keyring>),
    /// This node has a later certificate.
    Certificate(NodeIdentity),
}

/// Output of reach.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Make a link, or a better connection of one.
    Dial {
        /// To whom.
        peer: NodeId,
        /// Which way, and where.
        via: Path,
    },
    /// Have a peer relay for this node, or no longer.
    Reserve {
        /// Who.
        relay: NodeId,
        /// Wanted.
        wanted: bool,
    },
    /// Close the link.
    Hangup {
        /// With whom.
        peer: NodeId,
    },
    /// Best effort.
    Send {
        /// To whom.
        to: NodeId,
        /// The version of this link, to encode it in.
        wire: u16,
        /// What.
        frame: Frame,
    },
    /// A peer introduced itself and is a member.
    Up {
        /// Who.
        peer: NodeId,
        /// Who vouches for it.
        certificate: Arc<Certified>,
        /// Its disk and how often it has started from it.
        disk: (DiskId, u64),
    },
    /// Its link is gone.
    Down(NodeId),
    /// Say when this peer falls silent and when it is heard again, or no longer.
    Vigil {
        /// Who.
        peer: NodeId,
        /// The version of its link. `None`: no longer.
        wire: Option<u16>,
    },
    /// A peer that is relied on does not answer, though there is a link.
    Silent(NodeId),
    /// One that was silent answers again.
    Heard(NodeId),
    /// Measured.
    RoundTrip(NodeId, Duration),
    /// Where this node can itself be reached, all of it, best first.
    Reachable(Vec<Address>),
    /// This node's clock is wrong, or right again.
    ClockOff(bool),
    /// Another process runs with this node's key, and says that it is there.
    Doubled(Vec<Address>),
    /// What happened.
    Notice(Notice),
}
