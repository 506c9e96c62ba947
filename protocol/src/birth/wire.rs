//! What a sponsor and its candidates say to each other.
use data_encoding::HEXLOWER;
use minicbor::{Decode, Encode};

use crate::{
    capacity::{Ask, Capabilities, Named},
    cell::{Candidate, CellGenesis, Grant, Receipt, Role},
    codec,
    context::WireContext,
    id::{ContentHash, NodeId, RequestId, TenantId},
    identity::{Envelope, Envelopes, Signed},
    internal::Domains,
    reach::Place,
    refusal::Refusal,
    resources::Resources,
};

/// A frame of placing.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Message {
    /// A gate is asked for candidates in its jurisdiction.
    #[n(0)]
    Candidates {
        /// Whose, until when.
        #[n(0)]
        context: WireContext,
        /// Which kind.
        #[n(1)]
        ask: Ask,
    },
    /// Its answer, best first. At most 32.
    #[n(1)]
    CandidatesFound {
        /// The asker's request.
        #[n(0)]
        request: RequestId,
        /// Who, with where to reach them.
        #[n(1)]
        candidates: Vec<(Candidate, Vec<String>)>,
        /// Who has room, and is not named because of the cap on dominance. At most [`crate::capacity::WITHHELD_MAX`]; more
        /// are ignored. For people.
        #[n(2)]
        withheld: Option<Vec<NodeId>>,
    },
    /// A candidate is asked for a vote or lease.
    #[n(2)]
    Grant {
        /// Whose, until when.
        #[n(0)]
        context: WireContext,
        /// See [`Grant::purpose`].
        #[n(1)]
        purpose: ContentHash,
        /// For whom.
        #[n(2)]
        tenant: TenantId,
        /// To what: each gets a grant of its own, or none does. No roles return the asker's grants for this purpose.
        #[n(3)]
        roles: Vec<(Role, Resources)>,
        /// What a new cell's app is to be called: who knows that the tenant has one of that name says no, `Conflict`. Left out: the cell exists.
        /// For a node that keeps reserves, a space and a `Succession` in hex may follow.
        #[n(4)]
        app: Option<String>,
    },
    /// Yes, in the order of the roles; or no.
    #[n(3)]
    Granted {
        /// The asker's request.
        #[n(0)]
        request: RequestId,
        /// One grant a role, or why none.
        #[n(1)]
        result: Result<Vec<Signed<Grant>>, Refusal>,
    },
    /// Fetch these bytes from `holder`, sync them, and say so.
    #[n(4)]
    Store {
        /// Whose, until when.
        #[n(0)]
        context: WireContext,
        /// Which bytes.
        #[n(1)]
        content: ContentHash,
        /// How many.
        #[n(2)]
        size_bytes: u64,
        /// Who has them.
        #[n(3)]
        holder: NodeId,
        /// Present for a blob tree.
        #[n(4)]
        demand: Option<Demand>,
    },
    /// They are on disk; or not, and why.
    #[n(5)]
    Stored {
        /// The asker's request.
        #[n(0)]
        request: RequestId,
        /// The receipt.
        #[n(1)]
        result: Result<Signed<Receipt>, Refusal>,
    },
    /// A cell is founded: its members check it and start.
    #[n(6)]
    Found {
        /// Whose, until when.
        #[n(0)]
        context: WireContext,
        /// All of it.
        #[n(1)]
        genesis: Box<CellGenesis>,
        /// Where the other founders were reached: hints, which save looking for those abroad. Of nobody else they are read.
        #[n(2)]
        places: Option<Vec<Place>>,
    },
    /// This member started it, durably; or will not, and why.
    #[n(7)]
    Founded {
        /// The asker's request.
        #[n(0)]
        request: RequestId,
        /// Why not.
        #[n(1)]
        result: Result<(), Refusal>,
    },
}

/// What a receipt for a blob tree commits its signer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Demand {
    #[n(0)]
    pub tenant: TenantId,
    #[n(1)]
    pub needs: Capabilities,
    /// What a replica will use beyond what it does now.
    #[n(2)]
    pub growth: Resources,
}

/// Asks a new app's voter to reserve room for the failover of its instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Succession {
    /// Of the instance's node.
    #[n(0)]
    pub(crate) domains: Domains,
    #[n(1)]
    pub(crate) size: Resources,
}

/// The `app` of a [`Message::Grant`], which can gain no field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Creation<'a> {
    pub(crate) app: &'a str,
    pub(crate) succession: Option<Succession>,
}

impl<'a> Creation<'a> {
    pub(crate) fn read(text: &'a str) -> Self {
        let (app, encoded) = text.split_once(' ').unwrap_or((text, ""));
        let bytes = HEXLOWER.decode(encoded.as_bytes()).unwrap_or_default();
        Self { app, succession: codec::decode("succession", &bytes).ok() }
    }

    pub(crate) fn text(&self) -> String {
        match &self.succession {
            Some(succession) => format!("{} {}", self.app, HEXLOWER.encode(&codec::encode(succession))),
            None => self.app.to_owned(),
        }
    }
}

impl Message {
    /// What a gate answers who was asked for candidates.
    #[must_use]
    pub fn naming(request: RequestId, Named { candidates, withheld }: Named) -> Self {
        Self::CandidatesFound { request, candidates, withheld: (!withheld.is_empty()).then_some(withheld) }
    }
}

impl Envelopes for Message {
    fn envelopes<'a>(&'a self, into: &mut Vec<&'a Envelope>) {
        match self {
            Self::CandidatesFound { candidates, .. } => {
                for (candidate, _) in candidates {
                    candidate.envelopes(into);
                }
            }
            Self::Granted { result: Ok(grants), .. } => into.extend(grants.iter().map(Signed::envelope)),
            Self::Stored { result: Ok(receipt), .. } => into.push(receipt.envelope()),
            Self::Found { genesis, .. } => genesis.envelopes(into),
            Self::Candidates { .. }
            | Self::Grant { .. }
            | Self::Granted { result: Err(_), .. }
            | Self::Store { .. }
            | Self::Stored { result: Err(_), .. }
            | Self::Founded { .. } => {}
        }
    }
}
