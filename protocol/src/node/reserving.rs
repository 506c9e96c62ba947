//! Connects the reserves to this node's cells, grants and offer.

use super::{HandOver, Node, Part};
use crate::{
    balance::{self, Parts},
    birth::{Message, Room},
    capacity::{Capabilities, Role},
    cell::Need,
    id::{CellId, NodeId, TenantId},
    internal::{Reserve, Wait, Waits, Wanted, pause::Pauses},
    machine::Machine as _,
    reserve::{Conditions, Reports, Step, kept_beside_move, makes_room},
    resources::Resources,
    time::Now,
};

#[derive(Debug)]
pub(super) enum Event {
    /// The leases have taken in a cell's state.
    Changed(CellId),
    /// The node's offer, use or links have changed.
    Stirred,
    /// A search for a cell that is led here has ended, and these nodes could not help.
    Searched(CellId, Need, Vec<Wait>),
}

impl Node {
    pub(super) fn reserve(&mut self, now: Now, event: Event) {
        match event {
            Event::Changed(cell) => {
                let app = self.leases.description(cell);
                let is_promised = app.as_ref().is_some_and(|app| self.host.settle(app));
                self.reserves.update(now.instant, cell, app.as_ref(), is_promised);
            }
            Event::Stirred => self.reserves.stir(now.instant),
            Event::Searched(cell, need, waits) => {
                let Some((wanted, app)) = Wanted::by(&need).zip(self.cells.description(cell)) else { return };
                // A search that succeeds ends the wait, whichever nodes were asked before.
                let only = need.node.filter(|_| !waits.is_empty());
                if let Some(action) = Waits::update(&app, wanted, only, waits) {
                    self.propose_report(now, self.identity.node(), &app, action);
                }
            }
        }
    }

    pub(super) fn review_reserves(&mut self, now: Now) {
        if !self.keeps_reserves() {
            return self.reserves.rest();
        }
        let used = self.with_shards(self.leases.used());
        let Self { reserves, balance, identity, market, cells, leases, host, admission, .. } = self;
        let (granted, held) = host.held(now.instant);
        let node = Conditions {
            terms: host.terms(),
            capabilities: admission.as_ref().map_or(Capabilities::NONE, |admission| admission.capabilities),
            used,
            granted,
            held,
            linked: cells.linked(),
        };
        let parts = Parts { identity, market, cells, leases };
        let reports = || Reports { mesh: balance.view(parts), reserves: balance.reserves() };
        for step in reserves.review(now.instant, &node, reports) {
            match step {
                Step::Propose(app, action) => {
                    let Some(leader) = app.leader else { continue };
                    self.propose_report(now, leader, &app, action);
                }
                Step::GiveUp(cell, objection) => self.hand(HandOver::Balance(balance::Event::GiveUp(cell, objection))),
            }
        }
        let reserve = self.kept_reserve();
        self.market.set_reserve(now, &reserve);
        self.agenda.set(Part::Market, self.market.poll_timeout());
    }

    fn keeps_reserves(&self) -> bool {
        self.admission.as_ref().is_some_and(|admission| admission.capabilities.contains(Capabilities::RESERVES))
    }

    /// What new work must leave free.
    pub(super) fn kept_reserve(&mut self) -> Reserve {
        match self.host.terms() {
            _ if !self.keeps_reserves() => Reserve::default(),
            Some(terms) if self.reserves.is_paused() => Reserve::all_of(&terms.total),
            _ => self.reserves.reserve().clone(),
        }
    }

    /// The room that a request may use.
    pub(super) fn room_for(&mut self, now: Now, from: NodeId, message: &Message) -> Room {
        let Message::Grant { purpose, tenant, roles, app: None, .. } = message else {
            return Room::Outside(self.kept_reserve());
        };
        let cell = CellId(purpose.0);
        let is_urgent = match roles[..] {
            [(Role::Instance, size)] => self.is_failover(from, cell, &size),
            [(Role::Learn, _)] => !self.reserves.is_paused() && self.is_repair(*tenant, cell),
            _ => false,
        };
        if !is_urgent {
            let reserve = self.kept_reserve();
            let moving = self.cells.description(cell).filter(|app| makes_room(app));
            return Room::Outside(match (&roles[..], moving) {
                // A newcomer cannot tell why a replica moves, so the planner decides whether to count on this room.
                ([(Role::Learn, _)], _) => reserve.promises(),
                ([(Role::Instance, _)], Some(app)) => kept_beside_move(&reserve, self.identity.node(), &app),
                _ => reserve,
            });
        }
        let has_grant = |other| self.host.has_granted(now.instant, other);
        Room::Reserved { owed: self.reserves.owed(cell, |node| self.is_gone(node), has_grant) }
    }

    fn is_failover(&self, from: NodeId, cell: CellId, size: &Resources) -> bool {
        self.cells.description(cell).is_some_and(|app| {
            // A leader asks a paused voter to become the writer only if no other can.
            let is_open = !self.reserves.is_paused()
                || app.policy.has_volumes()
                || Pauses::of(&app).returns_to() == Some(self.identity.node());
            is_open
                && app.voters().any(|voter| voter == from)
                && app.policy.instance == *size
                && self.reserves.is_failover(&app, |node| self.is_gone(node))
        })
    }

    /// A newcomer has no replica yet, so it goes by the app's binding and by what it knows of the voters itself.
    fn is_repair(&self, tenant: TenantId, cell: CellId) -> bool {
        let Self { balance, identity, market, cells, leases, .. } = self;
        let is_lost = |voter: NodeId| {
            if voter == identity.node() {
                return cells.description(cell).is_none();
            }
            cells.is_draining(voter)
                || (!cells.linked().contains(&voter)
                    && !balance.is_alive(voter, Parts { identity, market, cells, leases }))
        };
        self.router.voters_of(tenant, cell).into_iter().any(is_lost)
    }

    fn is_gone(&self, node: NodeId) -> bool {
        node != self.identity.node() && (!self.cells.linked().contains(&node) || self.cells.is_draining(node))
    }
}
