//! Decides which promises a node keeps, makes and withdraws. It is pure: the same ledger gives the same answer.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::ledger::{App, Ledger};
use crate::{
    capacity::{Capabilities, Terms},
    cell::data::DataBug,
    id::{CellId, NodeId},
    internal::{Obstacle, Promise, Reserve},
    resources::{Jurisdiction, Resources},
};

/// A standby whose reserve would grow waits this long, so that one with room to spare can promise first.
pub(super) const YIELD: Duration = Duration::from_secs(2);
/// An unreachable successor may only be restarting, so its promise stands for this long.
pub(super) const SUCCESSOR_SILENCE_MAX: Duration = Duration::from_secs(10);

/// The node, apart from its apps.
#[derive(Clone, Debug)]
pub(crate) struct Conditions<'a> {
    pub(crate) terms: Option<Terms>,
    pub(crate) capabilities: Capabilities,
    /// By its replicas, leases and shards.
    pub(crate) used: Resources,
    /// By grants that no cell has taken up yet.
    pub(crate) granted: Resources,
    /// The promises to apps that are being created.
    pub(crate) held: Reserve,
    pub(crate) linked: &'a BTreeSet<NodeId>,
}

/// What has happened to an app lately.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Recent {
    /// This node has made a promise that has not committed yet.
    pub(super) is_claimed: bool,
    /// How long it has had no reachable successor.
    pub(super) vacant_for: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stance {
    Promises(Promise),
    Refuses(Obstacle),
    /// It has no part, or it is another node's turn.
    Abstains,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// An app that is missing abstains.
    pub(super) stances: BTreeMap<CellId, Stance>,
    /// What the promises add up to.
    pub(super) promised: Reserve,
}

impl Conditions<'_> {
    pub(super) fn room(&self) -> Resources {
        self.terms.map(|terms| terms.total.less(&self.used)).unwrap_or_default()
    }

    pub(super) fn reaches(&self, me: NodeId, node: NodeId) -> bool {
        node == me || self.linked.contains(&node)
    }

    /// Whether the app is stranded, or runs and no reachable node has promised to take it over.
    pub(super) fn is_vacant(&self, me: NodeId, app: &App) -> bool {
        let lacks_successor = app.successor.is_none_or(|successor| !self.reaches(me, successor.node));
        !app.is_frozen() && (app.is_stranded || (app.wanted.is_some() && lacks_successor))
    }
}

pub(super) fn review(ledger: &Ledger, node: &Conditions<'_>, recent: impl Fn(CellId) -> Recent) -> Verdict {
    // Visitors leave again, so no promise is withdrawn for them.
    let (me, room) = (ledger.me, node.room().plus(&ledger.lent()));
    let mut verdict = Verdict::default();
    let shortage = |reserve: &Reserve, promise: &Promise, room: &Resources| {
        let obstacle = Obstacle::of_room(room, &reserve.total_with(promise.domains, &promise.size));
        obstacle.filter(|_| !DataBug::MissingReserve.is_planted())
    };

    // Promises to a writer that is lost come first, because they are about to be used.
    let own = |(cell, app): (&CellId, &App)| match app.successor {
        Some(successor) if successor.node == me => Some((*cell, successor.promise)),
        _ if recent(*cell).is_claimed && node.is_vacant(me, app) => Some((*cell, app.wanted?)),
        _ => None,
    };
    let mut promises: Vec<_> = ledger.apps.iter().filter_map(own).filter(|(_, promise)| promise.writer != me).collect();
    promises.sort_by_cached_key(|(cell, _)| {
        !ledger.is_failover(&ledger.apps[cell].description, |it| !node.reaches(me, it))
    });
    for (cell, promise) in promises {
        let obstacle = ledger.apps[&cell].obstacle(node.terms.as_ref(), node.capabilities);
        let obstacle = obstacle.or_else(|| shortage(&verdict.promised, &promise, &room));
        verdict.decide(cell, promise, obstacle);
    }

    let mut with_held = verdict.promised.merged(&node.held);
    let ungranted = room.less(&node.granted);
    for (cell, app) in ledger.apps.iter().filter(|(_, app)| node.is_vacant(me, app)) {
        let is_standby = |promise: &Promise| promise.writer != me && node.reaches(me, promise.writer);
        let Some(promise) = app.wanted.filter(is_standby).filter(|_| !verdict.stances.contains_key(cell)) else {
            continue;
        };
        let obstacle = app.obstacle(node.terms.as_ref(), node.capabilities);
        let obstacle = obstacle.or_else(|| shortage(&with_held, &promise, &ungranted));
        let costs_nothing = with_held.growth(promise.domains, &promise.size) == Resources::default();
        let wait = match app.successor {
            Some(_) => SUCCESSOR_SILENCE_MAX,
            None if obstacle.is_none() && (costs_nothing || app.is_signed_here) => Duration::ZERO,
            None => YIELD,
        };
        if recent(*cell).vacant_for < wait {
            continue;
        }
        if obstacle.is_none() {
            with_held.add(promise.domains, &promise.size);
        }
        verdict.decide(*cell, promise, obstacle);
    }
    verdict.mark_jurisdictions(&room);
    verdict.mark_lent(ledger, &node.room());
    verdict
}

impl Verdict {
    pub(super) fn stance(&self, cell: CellId) -> Stance {
        self.stances.get(&cell).copied().unwrap_or(Stance::Abstains)
    }

    /// Whether this node keeps the app from having a successor, or an instance.
    pub(super) fn fails(&self, app: &App) -> bool {
        app.is_stranded || matches!(self.stance(app.description.cell), Stance::Refuses(_))
    }

    fn decide(&mut self, cell: CellId, promise: Promise, obstacle: Option<Obstacle>) {
        if obstacle.is_none() {
            self.promised.add(promise.domains, &promise.size);
        }
        self.stances.insert(cell, obstacle.map_or(Stance::Promises(promise), Stance::Refuses));
    }

    /// `room` is what the visitors leave free.
    fn mark_lent(&mut self, ledger: &Ledger, room: &Resources) {
        let mut unused = Reserve::default();
        for (cell, stance) in &self.stances {
            if let (Stance::Promises(promise), None) = (stance, ledger.apps[cell].visitor) {
                unused.add(promise.domains, &promise.size);
            }
        }
        let has_visitors = ledger.lent() != Resources::default();
        for stance in self.stances.values_mut() {
            if let Stance::Promises(promise) = stance {
                promise.is_lent = has_visitors && !room.covers(&unused.for_loss_of(promise.domains));
                promise.covers_jurisdiction &= !has_visitors;
            }
        }
    }

    fn mark_jurisdictions(&mut self, room: &Resources) {
        let mut promises: Vec<_> = (self.stances.values_mut())
            .filter_map(|stance| match stance {
                Stance::Promises(promise) => Some(promise),
                Stance::Refuses(_) | Stance::Abstains => None,
            })
            .collect();
        let mut sums = BTreeMap::<Jurisdiction, Resources>::new();
        for promise in &promises {
            let sum = sums.entry(promise.jurisdiction).or_default();
            *sum = sum.plus(&promise.size);
        }
        for promise in &mut promises {
            promise.covers_jurisdiction = room.covers(&sums[&promise.jurisdiction]);
        }
    }
}
