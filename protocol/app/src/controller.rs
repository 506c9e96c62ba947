//! The contract between a controller and the daemon or simulator that executes it.

use std::time::Duration;

use bocage_base::{id::NodeId, time::Now};
use bocage_cell::cell::Description;

use crate::Write;

/// The executor's pause after a read or a write has failed.
pub const RETRY: Duration = Duration::from_millis(500);

/// Decides what one node does about one concern of one app. It has no clock, I/O or randomness.
///
/// The executor calls [`step`](Self::step) with the node's own copy of the app whenever that changes, and carries out
/// each [`Action`] before the next call. A controller is never told whether a write succeeded, because a failed one
/// may still be committed. It looks at the record instead. Its own fields are lost when the node restarts.
pub trait Controller {
    /// What only this node knows, such as its settings and connections.
    type Facts;
    /// Work outside the cell.
    type Task;
    /// How a task ended.
    type Outcome;

    fn step(&mut self, view: &View<'_>, facts: &Self::Facts) -> Action<Self::Task>;

    /// Called once for each task, and followed by a step.
    fn finished(&mut self, outcome: Self::Outcome);
}

/// What the executor does next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action<T> {
    /// Nothing until the app changes. The executor may drop the controller.
    Idle,
    /// Step again after this time, or when the app changes or a task ends.
    Wait(Duration),
    /// Read the app from its leader, and step again with that. On failure, wait for [`RETRY`].
    Read,
    /// Submit the write, and step again with it [applied](Write::apply). On failure, wait for [`RETRY`].
    Write(Write),
    /// Start the task, and step again at once.
    Run(T),
}

impl<T> Action<T> {
    /// Converts the task, if there is one.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Action<U> {
        match self {
            Self::Idle => Action::Idle,
            Self::Wait(time) => Action::Wait(time),
            Self::Read => Action::Read,
            Self::Write(write) => Action::Write(write),
            Self::Run(task) => Action::Run(convert(task)),
        }
    }
}

/// An app as one node sees it at one time.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct View<'a> {
    pub app: &'a Description,
    pub me: NodeId,
    pub now: Now,
    /// `app` comes from an [`Action::Read`] since the last wait. Otherwise it may be arbitrarily old.
    pub is_current: bool,
    bug: Option<Bug>,
}

/// A bug that the simulator injects, to show that its checks find it. It has no effect in a release build without the
/// feature `planted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// A cron tick whose run was interrupted counts as unclaimed, and fires again.
    RepeatedTick,
    /// A failed rollout is not reverted while the previous release still serves.
    MissingRevert,
    /// A node loses its ledger of ports when it restarts.
    ForgottenPorts,
    /// The undo of a group's change of secrets visits no part.
    #[doc(hidden)]
    HalfAppliedSecret,
}

impl<'a> View<'a> {
    #[must_use]
    pub const fn new(app: &'a Description, me: NodeId, now: Now, is_current: bool) -> Self {
        Self { app, me, now, is_current, bug: None }
    }

    #[must_use]
    pub const fn with_bug(self, bug: Option<Bug>) -> Self {
        Self { bug, ..self }
    }

    pub(crate) fn has(&self, bug: Bug) -> bool {
        cfg!(any(debug_assertions, feature = "planted")) && self.bug == Some(bug)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.app.leader == Some(self.me)
    }

    /// For a decision that must not rest on an old copy.
    pub(crate) fn if_current<T>(&self, action: impl FnOnce() -> Action<T>) -> Action<T> {
        if self.is_current { action() } else { Action::Read }
    }
}

pub(crate) fn has_lease(app: &Description, instance: u64) -> bool {
    app.leases.iter().any(|lease| lease.instance.number == instance)
}
