//! What the apps on one node ask it to keep free.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::urgency;
use crate::{
    capacity::{Capabilities, Terms},
    cell::Description,
    id::{CellId, NodeId, OperatorId},
    internal::{
        Domains, InstanceBudget, Obstacle, Promise, Reserve, Successor, Waits, Wanted, needs_successor,
        pause::{Claim, Pauses, Stage},
        without_cpu,
    },
    resources::Resources,
};

/// A node's reserve follows from the descriptions of its own apps, and from nothing that another node claims.
#[derive(Debug)]
pub struct Ledger {
    pub(super) me: NodeId,
    shares: BTreeMap<CellId, Share>,
    pub(super) apps: BTreeMap<CellId, App>,
    /// The cells in which this node has begun a pause.
    pub(super) paused: BTreeSet<CellId>,
    /// The apps that have had no instance since their tenants stopped them.
    stopped: BTreeSet<CellId>,
}

/// This node's part of the room for an app's replacement replicas.
///
/// Only a node outside the app can take a replacement, and it does not know the app. So each voter keeps room for an
/// equal part of the others' replicas. Over many apps, the survivors of a failure then have room for all that it took.
#[derive(Debug, PartialEq)]
struct Share {
    others: Vec<(OperatorId, Domains)>,
    part: Resources,
}

/// An app in which this node votes, and which needs a successor or still has records of one.
#[derive(Debug)]
pub(super) struct App {
    pub(super) description: Arc<Description>,
    pub(super) wanted: Option<Promise>,
    pub(super) successor: Option<Successor>,
    /// It is down, and its leader has found no voter that would run it.
    pub(super) is_stranded: bool,
    /// The record holds a promise of this node, in force or not.
    pub(super) is_signed_here: bool,
    /// That of a voter who has begun to pause.
    pause: Option<Claim>,
    /// The size of the instance, if it is here only until its own node is back.
    pub(super) visitor: Option<Resources>,
    price_limit: Option<InstanceBudget>,
    /// This node's disk has failed or is full, or its hoster wants the app gone.
    is_unfit: bool,
}

impl Ledger {
    /// For a node with these apps.
    #[must_use]
    pub fn of<'a>(me: NodeId, apps: impl IntoIterator<Item = &'a Arc<Description>>) -> Self {
        let (shares, paused, stopped) = Default::default();
        let mut ledger = Self { me, shares, apps: BTreeMap::new(), paused, stopped };
        for app in apps {
            ledger.update(app.cell, Some(app));
        }
        ledger
    }

    /// Takes in an app's state, or with `None` its departure. Returns whether the ledger has or had anything of it.
    pub(super) fn update(&mut self, cell: CellId, app: Option<&Arc<Description>>) -> bool {
        let had_any = self.has(cell);
        self.shares.remove(&cell);
        self.apps.remove(&cell);
        let was_stopped = self.stopped.remove(&cell);
        self.paused.remove(&cell);
        let Some(app) = app.filter(|app| app.removed.is_none() && app.voters().any(|voter| voter == self.me)) else {
            return had_any;
        };
        if app.policy.scale.max == 0 || (was_stopped && app.leases.is_empty()) {
            self.stopped.insert(cell);
        }
        self.shares.extend(Share::of(self.me, app).map(|share| (cell, share)));
        let pauses = Pauses::of(app);
        self.apps.extend(App::of(self.me, app, &pauses).map(|app| (cell, app)));
        self.paused.extend(pauses.under_way().filter(|claim| claim.node == self.me).map(|_| cell));
        had_any || self.has(cell)
    }

    fn has(&self, cell: CellId) -> bool {
        self.shares.contains_key(&cell) || self.apps.contains_key(&cell) || self.paused.contains(&cell)
    }

    pub(super) fn is_failover(&self, app: &Description, is_gone: impl Fn(NodeId) -> bool) -> bool {
        urgency::is_failover(app, is_gone, self.stopped.contains(&app.cell))
    }

    /// The room that the instances of paused nodes take here.
    pub(super) fn lent(&self) -> Resources {
        self.apps.values().filter_map(|app| app.visitor).fold(Resources::default(), |sum, size| sum.plus(&size))
    }

    /// The pausing nodes whose instances must all fit here before that of `cell` may come.
    ///
    /// Two nodes without a common cell can pause at once, and the reserve holds only one's instances. If each got a part,
    /// neither could finish. So a pause that has no room here yet gets some only if all of it fits beside the others.
    pub(super) fn pauses_to_fit(
        &self,
        cell: CellId,
        is_gone: impl Fn(NodeId) -> bool,
        has_grant: impl Fn(CellId) -> bool,
    ) -> BTreeSet<NodeId> {
        let claim = self.apps.get(&cell).and_then(|app| app.pause);
        let Some(asker) = claim.filter(|claim| claim.stage == Stage::Vacating && !is_gone(claim.node)) else {
            return BTreeSet::new();
        };
        let with_room = self.apps.iter().filter(|(cell, app)| app.visitor.is_some() || has_grant(**cell));
        let mut pausing: BTreeSet<_> = with_room.filter_map(|(_, app)| Some(app.pause?.node)).collect();
        if pausing.is_empty() || pausing.contains(&asker.node) {
            return BTreeSet::new();
        }
        pausing.insert(asker.node);
        pausing
    }

    /// The committed promises of this node.
    pub fn promises(&self) -> impl Iterator<Item = (CellId, Promise)> {
        let successors = self.apps.iter().filter_map(|(cell, app)| Some((*cell, app.successor?)));
        successors.filter(|(_, successor)| successor.node == self.me).map(|(cell, successor)| (cell, successor.promise))
    }

    /// The promises, and the room for replacement replicas.
    #[must_use]
    pub fn reserve(&self) -> Reserve {
        let mut reserve = Reserve::default();
        for (_, promise) in self.promises() {
            reserve.add(promise.domains, &promise.size);
        }
        let peers: BTreeSet<_> = self.shares.values().flat_map(|share| &share.others).map(|(peer, _)| peer).collect();
        // Where all known operators vote in an app, no replica of it could be replaced.
        for share in self.shares.values().filter(|share| peers.len() > share.others.len()) {
            for (_, domains) in &share.others {
                reserve.add_replacement(*domains, &share.part);
            }
        }
        reserve
    }
}

impl Share {
    fn of(me: NodeId, app: &Description) -> Option<Self> {
        if !app.has_bulk_data() && !needs_successor(&app.policy) {
            return None;
        }
        let others = app.members.iter().filter(|member| member.votes && member.node != me);
        let others: Vec<_> = others
            .map(|member| (member.operator, Domains::new(member.operator, member.jurisdiction, &member.site)))
            .collect();
        let (replica, survivors) = (app.policy.replica, others.len() as u64);
        let memory_bytes = replica.memory_bytes.checked_div(survivors)?;
        let disk_bytes = replica.disk_bytes.checked_div(survivors)?;
        Some(Self { others, part: Resources { cpu_millis: 0, memory_bytes, disk_bytes } })
    }
}

impl App {
    fn of(me: NodeId, app: &Arc<Description>, pauses: &Pauses) -> Option<Self> {
        let is_signed_here = Promise::is_signed_by(app, me);
        let was_stopped = app.policy.scale.max == 0 && Promise::has_been_wanted(app);
        if !is_signed_here && !was_stopped && !Successor::is_needed_by(app) {
            return None;
        }
        let replica = app.members.iter().rfind(|member| member.node == me)?.replica;
        // A copy that only lags soon serves again, and the room could be sold meanwhile.
        let is_broken = app.data().is_some_and(|data| data.of(replica).is_some_and(|copy| copy.state.is_broken()));
        let eviction = app.hosting.as_ref().and_then(|hosting| hosting.evictions.get(&me));
        let is_evicted = eviction.is_some_and(|eviction| eviction.replica == Some(replica));
        let pause = pauses.under_way();
        let is_visiting = pause.is_some_and(|claim| claim.is_home && claim.node != me)
            && app.leases.iter().any(|lease| lease.node == me);
        Some(Self {
            description: Arc::clone(app),
            wanted: Promise::wanted_by(app),
            successor: if pause.is_some() { Successor::recorded(app) } else { Successor::of(app) },
            pause: pause.copied(),
            visitor: is_visiting.then(|| without_cpu(&app.policy.instance)),
            is_stranded: app.leases.is_empty()
                && Successor::is_needed_by(app)
                && Waits::of(app).for_a(Wanted::Instance).next().is_some(),
            is_signed_here,
            price_limit: InstanceBudget::limit_of(app),
            is_unfit: is_broken || is_evicted,
        })
    }

    /// During a pause the promise stays as it is, so that the same reserves hold afterwards.
    pub(super) const fn is_frozen(&self) -> bool {
        self.pause.is_some()
    }

    /// Why this node could not run the app, whatever room it has.
    pub(super) fn obstacle(&self, terms: Option<&Terms>, capabilities: Capabilities) -> Option<Obstacle> {
        let policy = &self.description.policy;
        let Some(terms) = terms.filter(|_| !self.is_unfit && capabilities.contains(policy.instance_needs())) else {
            return Some(Obstacle::Unavailable);
        };
        self.price_limit.filter(|limit| !limit.allows(&terms.price, &policy.instance)).map(|_| Obstacle::Price)
    }
}
