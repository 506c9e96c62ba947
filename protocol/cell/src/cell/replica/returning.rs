//! A replica that starts from its disk does not know whether its line has ended meanwhile. If the majority of an ended line came back
//! together and elected at once, it would acknowledge writes that the app never has. So it first asks each member, as soon as there is a link,
//! and its time to campaign begins when it has asked the last one: a survivor's answer is there long before.
//!
//! It waits no longer once a member leads or asks for votes: that one has asked already, or was never away. Nor is a member that is not
//! reached waited for long: nothing tells a recovery from a death.
use std::time::Duration;

use bocage_base::{id::NodeId, time::Instant};

use super::Replica;
use crate::cell::{Message, State};

/// So long after its start a replica waits for links: a member on another continent is found and dialled in less. A cell whose majority
/// starts again without the others elects so much later.
pub(super) const RETURNING_MAX: Duration = Duration::from_secs(5);

/// Until when a replica waits at most, while it does.
#[derive(Debug, Default)]
pub(super) struct Returning(Option<Instant>);

impl Returning {
    /// Of one that starts from its disk now.
    pub(super) fn since(now: Instant) -> Self {
        Self(Some(now + RETURNING_MAX))
    }

    /// A member speaks on its line.
    pub(super) const fn end(&mut self) {
        self.0 = None;
    }
}

impl Replica {
    /// There is a link to a node of the cell: if that is on a later line, it shows why.
    pub(super) fn ask_on_return(&mut self, node: NodeId) {
        if self.returning.0.is_some() && node != self.me {
            self.send(node, Message::Outdated { line: self.line() });
        }
    }

    /// Whether it still waits. Once it does not, it never does again.
    pub(super) fn is_returning(&mut self) -> bool {
        let Some(until) = self.returning.0 else { return false };
        let mut others = self.state.iter().flat_map(State::members).filter(|member| member.node != self.me);
        let unasked = others.any(|member| !self.missing.is_linked(member.node));
        let waits = unasked && self.now.instant < until;
        self.returning = Returning(waits.then_some(until));
        waits
    }
}
