//! A warm start of many nodes: a herald tells one of each jurisdiction what thousands said, and the others take over what that one knows.
use super::{HandOver, Node, Part};
use crate::{record::Kind, route, time::Now};

impl Node {
    /// The kinds that can be [taken over](Self::take_over), in the order in which they have to be.
    pub const TAKEN_OVER: [Kind; 3] = [Kind::PRESENCE, Kind::OFFER, Kind::BINDING];

    /// A step that comes to the same as hearing from a herald all records of a kind that a fellow has heard from him, in a fraction of the
    /// time. False, and nothing has changed, if it has to hear them itself. For experiments alone: no tape has this step.
    ///
    /// # Panics
    /// If outputs of the previous step were not drained.
    pub fn take_over(&mut self, now: Now, kind: Kind, fellow: &Self) -> bool {
        self.outbox.begin_step();
        if !Self::TAKEN_OVER.contains(&kind) || !self.membership.take_over(now, kind, &fellow.membership) {
            return false;
        }
        self.market.take_over(now, kind, &fellow.market);
        if kind == Kind::PRESENCE {
            self.reach.take_over(&fellow.reach, |node| self.market.inventory().is_present(node));
        }
        for part in [Part::Membership, Part::Market, Part::Reach] {
            self.drain(part);
        }
        if kind == Kind::BINDING {
            for record in self.router.take_over(&fellow.router) {
                self.hand(HandOver::Router(route::Input::Learned(record)));
            }
        }
        self.settle(now);
        true
    }
}
