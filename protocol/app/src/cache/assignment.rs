//! All that a remote cache learns about an app. It is no member, so it asks the voters.

use bocage_base::{
    id::{CellId, NodeId, TenantId},
    resources::Jurisdiction,
    time::Timestamp,
};
use bocage_cell::{
    cell::{Description, Grant},
    internal::cache::{ALONE_MAX, Cache, Settings},
};
use bocage_membership::identity::{Keypair, Signed, Statement};
use minicbor::{Decode, Encode};

use crate::certificates::{Certificate, Certificates};

/// Orders the answers of voters, some of which may be behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Position {
    #[n(0)]
    pub line: u64,
    #[n(1)]
    pub rank: u64,
}

/// A voter's answer to a node that asks whether it caches an app.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Answer {
    #[n(0)]
    pub position: Position,
    /// `None`: it does not.
    #[n(1)]
    pub assignment: Option<Assignment>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Assignment {
    #[n(0)]
    pub warrant: Signed<Warrant>,
    #[n(1)]
    pub grant: Signed<Grant>,
    #[n(2)]
    pub voters: Vec<NodeId>,
    /// The cache's [`Settings`], as JSON.
    #[n(3)]
    pub settings: String,
    /// `None` while the app is stopped or held.
    #[n(4)]
    pub generation: Option<u64>,
    /// An earlier release may still answer.
    #[n(5)]
    pub is_changing: bool,
    /// With their keys wrapped for this node alone.
    #[n(6)]
    pub certificates: Vec<Certificate>,
}

/// A voter's signed statement that a node caches an app, which that node shows to nameservers.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Warrant {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub tenant: TenantId,
    #[n(2)]
    pub app: String,
    #[n(3)]
    pub node: NodeId,
    #[n(4)]
    pub hosts: Vec<String>,
    #[n(5)]
    pub expires: Timestamp,
}

impl Statement for Warrant {
    const DOMAIN: &'static str = "bocage/v1/cache-warrant";
}

/// What a remote cache does after a round of questions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// No voter has confirmed what it has.
    GoOnAlone,
    Serve(Position, Box<Assignment>),
    Erase,
}

impl Answer {
    /// `hosts` are the app's hostnames as the voter routes them. A hold needs no quorum, so `is_held` may be news to
    /// the cell.
    #[must_use]
    pub fn of(
        app: &Description,
        asker: NodeId,
        hosts: Vec<String>,
        is_held: bool,
        keys: &Keypair,
        now: Timestamp,
    ) -> Self {
        let assign = || {
            let (cache, settings) = (Cache::of(app)?, Settings::of(&app.env)?);
            let remote = cache.remotes.iter().find(|remote| remote.at.node == asker)?;
            let mut certificates = Certificates::of(app).issued;
            certificates.retain_mut(|certificate| {
                certificate.pem.wraps.retain(|node, _| *node == asker && remote.has_accepted);
                !certificate.pem.wraps.is_empty()
            });
            let (cell, tenant, expires) = (app.cell, app.tenant, now + ALONE_MAX);
            let warrant = Warrant { cell, tenant, app: app.app.clone(), node: asker, hosts, expires };
            Some(Assignment {
                warrant: Signed::seal(keys, &warrant),
                grant: remote.grant.clone(),
                voters: app.voters().collect(),
                settings: settings.to_json(),
                generation: cache.generation(app).filter(|_| !is_held),
                is_changing: cache.showing.is_changing,
                certificates,
            })
        };
        Self { position: Position { line: app.line, rank: app.rank() }, assignment: assign() }
    }

    /// Follows the newest answer, and of equally new ones the most restrictive. `known` is what the node serves by.
    #[must_use]
    pub fn judge(known: Option<(Position, &Assignment)>, answers: Vec<Self>) -> Next {
        let restriction = |answer: &Self| answer.assignment.as_ref().map_or(2, |it| u8::from(it.generation.is_none()));
        let Some(newest) = answers.into_iter().max_by_key(|answer| (answer.position, restriction(answer))) else {
            return Next::GoOnAlone;
        };
        match (known.filter(|(position, _)| newest.position < *position), newest.assignment) {
            (None, None) => Next::Erase,
            (None, Some(assignment)) => Next::Serve(newest.position, Box::new(assignment)),
            // A voter that has applied fewer entries may still know all that matters.
            (Some((position, known)), Some(Assignment { generation, warrant, .. }))
                if generation == known.generation =>
            {
                Next::Serve(position, Box::new(Assignment { warrant, ..known.clone() }))
            }
            (Some(_), _) => Next::GoOnAlone,
        }
    }
}

impl Assignment {
    /// Whether `me`, in this country, has agreed to cache this app. Any member could claim so.
    #[must_use]
    pub fn is_granted_by(&self, me: NodeId, country: Jurisdiction, cell: CellId) -> bool {
        let (Ok(grant), Ok(warrant)) = (self.grant.verify(), self.warrant.verify()) else { return false };
        self.grant.key() == me.into()
            && (grant.purpose, grant.tenant) == (Cache::purpose(cell, country), warrant.tenant)
            && (warrant.cell, warrant.node) == (cell, me)
    }
}
