//! Connects the dominance cap and claims to this node's records, cells and planner.

use std::sync::Arc;

use super::{HandOver, Node};
use crate::{
    balance::{Action, Balance, Event, Parts},
    capacity::{Ask, Named},
    cell::{self, HostAction},
    cells,
    claims::Claims,
    command::Reply,
    id::RequestId,
    membership,
    time::Now,
};

impl Node {
    pub(super) fn set_claims(&mut self, claims: Arc<Claims>) {
        self.hand(HandOver::Balance(Event::Claims(claims)));
    }

    pub(super) fn name_candidates(&self, ask: &Ask) -> Named {
        self.market.inventory().answer_by(ask, self.balance.claims())
    }

    pub(super) fn show_shares(&mut self, request: RequestId) {
        let view = self.with_balance(|balance, parts| balance.view(parts));
        self.reply(request, Ok(Reply::Shares(Box::new(view))));
    }

    pub(super) fn time_out_balance(&mut self, now: Now) {
        for action in self.with_balance(|balance, parts| balance.handle_timeout(now, parts)) {
            match action {
                Action::Publish(draft) => self.hand(HandOver::Membership(membership::Input::Say(draft))),
                Action::Object(app, objections) => {
                    if let Some(leader) = app.leader {
                        self.propose_report(now, leader, &app, HostAction::Object(objections));
                    }
                }
                Action::Transfer(cell, to) => {
                    self.hand(HandOver::Cells(cells::Input::To { cell, input: Box::new(cell::Input::Transfer(to)) }));
                }
            }
        }
    }

    pub(super) fn with_balance<T>(&mut self, call: impl FnOnce(&mut Balance, Parts<'_>) -> T) -> T {
        let Self { balance, identity, market, cells, leases, .. } = self;
        call(balance, Parts { identity, market, cells, leases })
    }
}
