//! Ships the changes to an app's volumes as one chain, whose end the cell stores.

use std::time::Duration;

use bocage_base::{
    codec::Blob,
    id::NodeId,
    time::{Instant, Timestamp},
};
use bocage_cell::cell::Description;
use minicbor::{Decode, Encode};

use super::{Plan, Progress, rank, shorten, window};
use crate::{Action, Controller, Record as _, View, record::record};

/// Changes are gathered for this long.
const GATHER: Duration = Duration::from_secs(15);
/// Each voter's head start over the next.
const TURN: Duration = Duration::from_secs(15);
/// Volumes change without a change to the cell.
const POLL: Duration = Duration::from_secs(5);

/// The end of the chain.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Archive {
    #[n(0)]
    plan: Timestamp,
    #[n(1)]
    node: NodeId,
    #[n(2)]
    pub(super) position: Blob,
    /// The repository has every write from before this time.
    #[n(3)]
    pub until: Timestamp,
    #[n(4)]
    pub error: Option<String>,
    /// The chain cannot be continued, and starts again at the backup after the one with this id.
    #[n(5)]
    broken_after: Option<String>,
}

record!(Archive, "archive/1", cbor);

/// How shipping the changes after a position ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shipped {
    Through {
        position: Blob,
        until: Timestamp,
    },
    /// The replica no longer has them.
    Gone,
    Failed(String),
}

/// One voter's part in one app's chain.
#[derive(Debug, Default)]
pub struct Archiver {
    /// The end of the chain, and since when this node has had changes beyond it.
    backlog: Option<(Archive, Instant)>,
    shipping: Option<(Archive, Option<Shipped>)>,
}

impl Archive {
    /// `None` before the first backup, and for an app without a window.
    #[must_use]
    pub fn of(app: &Description, plan: &Plan) -> Option<Self> {
        let (attempt, made) = Progress::of(app, plan).last.filter(|_| !window(app).is_zero())?;
        let continues = |it: &Self| it.is_within(plan) && it.broken_after.as_ref().is_none_or(|id| *id == made.id);
        let recorded = Self::read(app).filter(continues);
        recorded.map(|archive| Self { plan: plan.set, ..archive }).or_else(|| {
            let (plan, node, position) = (plan.set, attempt.node, made.position?);
            Some(Self { plan, node, position, until: made.time, error: None, broken_after: None })
        })
    }

    /// The plan under which the chain was last recorded, if that is `plan` or one that it continues.
    pub(super) fn plan_within(app: &Description, plan: &Plan) -> Option<Timestamp> {
        Self::read(app).filter(|archive| archive.is_within(plan)).map(|archive| archive.plan)
    }

    fn is_within(&self, plan: &Plan) -> bool {
        self.plan == plan.set || Some(self.plan) == plan.follows
    }

    #[must_use]
    pub const fn is_broken(&self) -> bool {
        self.broken_after.is_some()
    }

    /// `None` if another node has moved the chain meanwhile.
    fn after(&self, from: &Self, shipped: &Shipped, node: NodeId, backup: Option<String>) -> Option<Self> {
        let new = Self { node, error: None, broken_after: None, ..self.clone() };
        let new = match shipped.clone() {
            Shipped::Through { position, until } => Self { position, until, ..new },
            Shipped::Gone => Self { broken_after: backup, ..new },
            Shipped::Failed(error) => Self { error: Some(shorten(&error)), ..new },
        };
        (self.plan == from.plan && self.position == from.position && new != *self).then_some(new)
    }
}

impl Controller for Archiver {
    /// The position of this node's replica, if it is current and keeps history.
    type Facts = Option<Blob>;
    /// The position to continue from.
    type Task = Blob;
    type Outcome = Shipped;

    fn step(&mut self, view: &View<'_>, position: &Option<Blob>) -> Action<Blob> {
        let (app, now, backlog) = (view.app, view.now.instant, self.backlog.take());
        if matches!(self.shipping, Some((_, None))) {
            return Action::Wait(POLL);
        }
        let found = Plan::of(app).and_then(|plan| {
            let archive = Archive::of(app, &plan)?;
            Some((rank(app, view.me, Some(archive.node), archive.error.is_some())?, archive, Progress::of(app, &plan)))
        });
        let Some((rank, archive, progress)) = found else {
            self.shipping = None;
            return Action::Idle;
        };
        if let Some((from, Some(shipped))) = &self.shipping {
            if !view.is_current {
                return Action::Read;
            }
            if let Some(new) = archive.after(from, shipped, view.me, progress.last.map(|it| it.1.id)) {
                return Action::Write(new.replacing(app));
            }
        }
        self.shipping = None;
        // Until it is recorded, the start would move on with each backup and leave a gap.
        if Archive::read(app).as_ref() != Some(&archive) {
            return view.if_current(|| Action::Write(archive.replacing(app)));
        }
        if archive.is_broken() || position.as_ref().is_none_or(|it| *it == archive.position && archive.error.is_none())
        {
            return Action::Wait(POLL);
        }
        let since = backlog.filter(|it| it.0 == archive).map_or(now, |it| it.1);
        // A chain that lags has gathered enough.
        let lag = if archive.error.is_none() { view.now.wall.since(archive.until) } else { Duration::ZERO };
        let due = since + if rank == 0 && lag > GATHER * 2 { POLL / 5 } else { GATHER + TURN * rank };
        self.backlog = Some((archive.clone(), since));
        if now < due {
            return Action::Wait(due.since(now).min(POLL));
        }
        view.if_current(|| Action::Run(self.shipping.insert((archive, None)).0.position.clone()))
    }

    fn finished(&mut self, shipped: Shipped) {
        if let Some((_, outcome)) = &mut self.shipping {
            *outcome = Some(shipped);
        }
    }
}
