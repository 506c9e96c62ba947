//! The grants that a host has given and no cell has taken up yet. Each holds its room until the cell shows it in use.

use std::{collections::VecDeque, time::Duration};

use crate::{
    birth::wire::Succession,
    cell::{Description, InstanceState, LeaseInfo, Role},
    id::{CellId, ContentHash, NodeId, TenantId},
    internal::Reserve,
    resources::Resources,
    time::{Instant, Timestamp},
};

/// A grant that was not used by then is void: long enough for bytes to be placed on a slow line.
pub(super) const GRANT_LIFETIME: Duration = Duration::from_mins(2);

/// The room that a request may use.
#[derive(Clone, Debug)]
pub(crate) enum Room {
    /// New work must leave this reserve free.
    Outside(Reserve),
    /// A failover or repair may use the reserve, and waits for no CPU. It leaves what other failovers are about to use.
    Reserved { owed: Resources },
}

#[derive(Clone, Debug)]
pub(super) struct Granted {
    pub(super) at: Instant,
    /// As the grants say: what tells them from others of the same purpose.
    pub(super) expires: Timestamp,
    pub(super) purpose: ContentHash,
    /// Who asked, and for what.
    pub(super) by: NodeId,
    pub(super) roles: Vec<(Role, Resources)>,
    /// Of a founding: whose app, by its name.
    pub(super) founds: Option<(TenantId, String)>,
    /// This node is to be the new app's successor.
    pub(super) succession: Option<Succession>,
}

/// Oldest first, so that they expire in order.
#[derive(Debug, Default)]
pub(super) struct Grants(pub(super) VecDeque<Granted>);

impl Room {
    pub(crate) const fn kept(&self) -> Resources {
        match self {
            Self::Outside(reserve) => reserve.total(),
            Self::Reserved { owed } => *owed,
        }
    }
}

impl Granted {
    /// Whether `new` is the same asker's next try. A new app's next plan may want other roles of this node.
    pub(super) fn is_replaced_by(&self, new: &Self) -> bool {
        let same_roles = self.roles.iter().map(|(role, _)| role).eq(new.roles.iter().map(|(role, _)| role));
        (self.by, self.purpose) == (new.by, new.purpose) && (same_roles || new.founds.is_some())
    }

    pub(super) fn size(&self) -> Resources {
        self.roles.iter().fold(Resources::default(), |sum, (_, need)| sum.plus(need))
    }

    /// It holds nothing any more, but still shows that this process gave it.
    pub(super) fn release(&mut self) {
        self.roles.clear();
        self.succession = None;
    }
}

impl Grants {
    pub(super) fn expire(&mut self, now: Instant) {
        while self.0.front().is_some_and(|granted| granted.at + GRANT_LIFETIME <= now) {
            self.0.pop_front();
        }
    }

    pub(super) fn open(&self, now: Instant) -> impl Iterator<Item = &Granted> + Clone {
        self.0.iter().filter(move |granted| now < granted.at + GRANT_LIFETIME)
    }

    /// Frees the room of the grants that an asker has returned.
    pub(super) fn take_back(&mut self, by: NodeId, purpose: ContentHash) {
        self.0.iter_mut().filter(|granted| (granted.by, granted.purpose) == (by, purpose)).for_each(Granted::release);
    }

    /// A genesis has used the grants of `purpose`. They hold their room under the cell's id until it is described.
    pub(super) fn found(&mut self, now: Instant, purpose: ContentHash, cell: CellId) {
        let used = self.0.iter().rfind(|granted| granted.purpose == purpose && !granted.roles.is_empty()).cloned();
        self.0.retain(|granted| granted.purpose != purpose);
        self.0.extend(used.map(|used| Granted { at: now, purpose: ContentHash(cell.0), founds: None, ..used }));
    }

    /// Releases what `app` now has on `me`, or will never ask for. Returns whether `me` was to be its successor.
    pub(super) fn settle(&mut self, me: NodeId, app: &Description) -> bool {
        let has_replica = app.members.iter().any(|member| member.node == me);
        let has_lease = app.leases.iter().any(|lease| lease.node == me);
        // An app with volumes has one lease, so a new one elsewhere ends the search.
        let is_new = |lease: &LeaseInfo| lease.state == InstanceState::Starting && lease.served.is_none();
        let is_outrun = app.policy.has_volumes() && app.leases.iter().any(is_new);
        let mut is_promised = false;
        for granted in self.0.iter_mut().filter(|granted| granted.purpose == ContentHash(app.cell.0)) {
            granted.roles.retain(|(role, _)| match role {
                Role::Vote | Role::Learn => !has_replica,
                Role::Instance => !has_lease && !is_outrun,
            });
            is_promised |= granted.succession.take().is_some();
        }
        is_promised
    }
}

/// The sum of these grants' roles, and of their successions.
pub(super) fn held_by<'a>(grants: impl Iterator<Item = &'a Granted>) -> (Resources, Reserve) {
    let (mut roles, mut successions) = (Resources::default(), Reserve::default());
    for granted in grants {
        roles = roles.plus(&granted.size());
        if let Some(Succession { domains, size }) = &granted.succession {
            successions.add(*domains, size);
        }
    }
    (roles, successions)
}
