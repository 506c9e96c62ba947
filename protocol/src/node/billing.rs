//! Connects the meters to this node's cells, links and driver.

use std::time::Duration;

use super::{HandOver, Node};
use crate::{
    cell::{self, HostAction, HostReport},
    command::Reply,
    context::Context,
    id::{CellId, NodeId, RequestId},
    metering::{Metering, Order},
    reach::{self, Wanter},
    time::Now,
};

/// The time for a report to commit. Nothing waits for its outcome: the cell's next state shows it.
const REPORT_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) enum Event {
    Order(RequestId, Order),
    Link(NodeId, bool),
    Changed(CellId),
}

impl Node {
    pub(super) fn tell_meters(&mut self, event: Event) {
        if self.metering.is_some() {
            self.hand(HandOver::Metering(event));
        }
    }

    pub(super) fn meter(&mut self, now: Now, event: Event) {
        match event {
            Event::Link(node, up) => self.metering.iter_mut().for_each(|it| it.link(now, node, up)),
            Event::Changed(cell) => self.review_meters(now, vec![cell]),
            Event::Order(request, order) => {
                let reply = self.order_meters(now, order);
                self.reply(request, Ok(reply));
            }
        }
    }

    pub(super) fn time_out_meters(&mut self, now: Now) {
        let due = self.metering.as_mut().map(|it| it.due(now)).unwrap_or_default();
        self.review_meters(now, due);
    }

    fn order_meters(&mut self, now: Now, order: Order) -> Reply {
        match order {
            Order::Start(schedule) => {
                let linked = self.cells.linked().clone();
                self.metering = Some(Box::new(Metering::new(self.identity.node(), schedule, linked, now)));
                let cells = self.cells.ids().collect();
                self.review_meters(now, cells);
            }
            Order::Stored(id) => {
                self.metering.iter_mut().for_each(|it| it.stored(id));
                self.review_meters(now, vec![id.series.cell]);
            }
            Order::Estimate(tenant) => {
                let apps = self.cells.ids().filter_map(|cell| self.cells.description(cell));
                let apps = apps.filter(|app| tenant.is_none_or(|tenant| tenant == app.tenant));
                return Reply::Estimates(apps.filter_map(|app| self.metering.as_mut()?.estimate(now, &app)).collect());
            }
            Order::Link(peers) => {
                let before = std::mem::replace(&mut self.billing_peers, peers.keys().copied().collect());
                for peer in before.into_iter().filter(|peer| !peers.contains_key(peer)) {
                    self.want(Wanter::Billing, peer, false);
                }
                for (peer, law) in peers {
                    if law != self.identity.certificate().jurisdiction && !self.reach.admits(peer) {
                        self.hand(HandOver::Reach(reach::Input::Stands { peer, law }));
                    }
                    self.want(Wanter::Billing, peer, true);
                }
            }
        }
        Reply::Done
    }

    fn review_meters(&mut self, now: Now, cells: Vec<CellId>) {
        for cell in cells {
            let Some(metering) = &mut self.metering else { return };
            let Some(app) = self.cells.description(cell) else {
                metering.forget(cell);
                continue;
            };
            let Some((leader, action)) = metering.review(now, &app, &self.identity) else { continue };
            self.propose_report(now, leader, &app, HostAction::Billing(Box::new(action)));
        }
    }

    pub(super) fn propose_report(&mut self, now: Now, leader: NodeId, app: &cell::Description, action: HostAction) {
        let report = HostReport { cell: app.cell, line: app.line, action };
        let command = Box::new(cell::Command::Report(self.identity.seal(&report)));
        let context = Context::until(RequestId::default(), now.instant + REPORT_MAX);
        let message = cell::Message::Propose { context: context.to_wire(now), command };
        self.hand_to_replica(leader, app.cell, context, message);
    }
}
