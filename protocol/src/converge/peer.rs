//! Another node that shares an app's converging stores, as this one knows it: what it said last, what it was sent and told, and when it is
//! asked again.
use std::time::Duration;

use super::vector::Vector;
use crate::time::{Instant, Now};

/// A member that is not known to have the same is asked again after this, then twice as late, up to [`ASK_MAX`].
const ASK_AFTER: Duration = Duration::from_secs(2);
/// See [`ASK_AFTER`].
const ASK_MAX: Duration = Duration::from_mins(1);

/// Its last word about what is durable there.
#[derive(Debug)]
pub(super) enum Says {
    Nothing,
    Has {
        seen: Vector,
        filled: bool,
        /// It has left the app: what it has is not safe there.
        left: bool,
    },
    /// It holds nothing of this app: not any more, or not yet.
    Gone,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) linked: bool,
    pub(super) says: Says,
    /// It has said what it has, at any time.
    pub(super) held: bool,
    /// It has just said so.
    pub(super) heard: bool,
    /// What was sent to it, if all arrived.
    pub(super) sent: Vector,
    pub(super) resend_at: Instant,
    /// What it was told of this node.
    pub(super) told: Option<Vector>,
    /// It wants to be told, whatever it was told.
    pub(super) asks: bool,
    pub(super) ask_at: Instant,
    patience: Duration,
}

impl Peer {
    pub(super) fn new(now: Now, linked: bool) -> Self {
        Self {
            linked,
            says: Says::Nothing,
            held: false,
            heard: false,
            sent: Vector::default(),
            resend_at: now.instant,
            told: None,
            asks: false,
            ask_at: now.instant + ASK_AFTER,
            patience: ASK_AFTER,
        }
    }

    /// Its link came or went, and what was under way may be lost. What it has stays true for who asks whether a deletion may be forgotten.
    pub(super) fn relink(&mut self, now: Now, linked: bool) {
        let before = std::mem::replace(self, Self::new(now, linked));
        self.held = before.held;
        if let Some(seen) = before.has() {
            self.sent = seen.clone();
            self.says = before.says;
        }
    }

    /// There is news, from it or for it: it is asked soon, should it not have the same then.
    pub(super) fn ask_soon(&mut self, now: Now) {
        (self.patience, self.ask_at) = (ASK_AFTER, now.instant + ASK_AFTER);
    }

    /// It was asked once more.
    pub(super) fn ask_later(&mut self, now: Now) {
        self.patience = (self.patience * 2).min(ASK_MAX);
        self.ask_at = now.instant + self.patience;
    }

    pub(super) const fn has(&self) -> Option<&Vector> {
        if let Says::Has { seen, .. } = &self.says { Some(seen) } else { None }
    }

    pub(super) const fn is_filled(&self) -> bool {
        matches!(self.says, Says::Has { filled: true, .. })
    }

    pub(super) const fn is_gone(&self) -> bool {
        matches!(self.says, Says::Gone)
    }

    /// Whether it has not said that it leaves, or has left.
    pub(super) const fn stays(&self) -> bool {
        !matches!(self.says, Says::Has { left: true, .. } | Says::Gone)
    }

    /// Whether it is of use to tell it anything.
    pub(super) const fn listens(&self) -> bool {
        self.linked && !self.is_gone()
    }

    /// Whether it listens, and is not known to have the same.
    pub(super) fn differs(&self, seen: &Vector) -> bool {
        self.listens() && !self.has().is_some_and(|has| has.covers(seen) && seen.covers(has))
    }
}
