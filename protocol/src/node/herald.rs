//! A warm start of many nodes: a herald tells one of them the bindings of all apps, and the others take over what that one knows.
use super::{HandOver, Node, Part};
use crate::{record::Kind, route, time::Now};

impl Node {
    /// A step that comes to the same as hearing from a herald all bindings that a fellow has heard from him, in a time that hardly grows with
    /// the apps. False, and nothing has changed, if it has to hear them itself. For experiments alone: no tape has this step.
    ///
    /// # Panics
    /// If outputs of the previous step were not drained.
    pub fn know_bindings_as(&mut self, now: Now, fellow: &Self) -> bool {
        self.outbox.begin_step();
        if !self.membership.take_over(now, Kind::BINDING, &fellow.membership) {
            return false;
        }
        self.drain(Part::Membership);
        for record in self.router.take_over(&fellow.router) {
            self.hand(HandOver::Router(route::Input::Learned(record)));
        }
        self.settle(now);
        true
    }
}
