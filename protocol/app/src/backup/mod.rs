//! Which node backs an app up, and when. See `docs/design/backups.md`.
//!
//! [`Scheduler`] makes whole backups, and [`Archiver`] ships the volumes' changes between them. Two nodes may upload
//! at once without harm, so taking turns only saves work.

mod scheduler;
mod archiver;
pub(crate) mod lag;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bocage_base::{
    codec::Blob,
    id::{ContentHash, NodeId},
    time::Timestamp,
};
use bocage_cell::{cell::Description, internal::operation::Operation, manifest::RESTORE_WINDOW_VARIABLE};
use minicbor::{Decode, Encode};

pub use self::{
    archiver::{Archive, Archiver, Shipped},
    scheduler::Scheduler,
};
use crate::{Record as _, certificates::SealedKey, record::record};

/// The shortest time between scheduled backups.
pub const EVERY_MIN: Duration = Duration::from_mins(1);
/// The longest time between scheduled backups, and the longest retention.
pub const PERIOD_MAX: Duration = Duration::from_hours(100 * 366 * 24);
/// The point-in-time window of an app that has backups, unless its manifest sets one.
const DEFAULT_WINDOW: Duration = Duration::from_hours(24);
/// The reason for a failed backup.
const ERROR_BYTES_MAX: usize = 400;

/// What the tenant has asked for.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Plan {
    /// For display.
    #[n(0)]
    pub target: String,
    #[n(1)]
    pub every: Duration,
    #[n(2)]
    pub keep: Duration,
    /// The credentials and the repository's writer key, for the members.
    #[n(3)]
    pub access: SealedKey,
    /// The tenant's credentials, which may have more rights, sealed to the tenant.
    #[n(4)]
    pub own: Blob,
    /// It also tells one plan from the next.
    #[n(5)]
    pub set: Timestamp,
    /// When the tenant last asked for a backup out of turn. It only rises.
    #[n(6)]
    pub requested: Timestamp,
    /// The last request for one that reuses nothing.
    #[n(7)]
    pub requested_full: Timestamp,
    /// The `set` of an earlier plan for the same target, whose archive this one continues.
    #[n(8)]
    follows: Option<Timestamp>,
}

record!(Option<Plan>, "backup-plan/1", cbor);

/// What has been done under one plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Progress {
    #[n(0)]
    plan: Timestamp,
    /// The node that is uploading, and when it last confirmed that.
    #[n(1)]
    pub running: Option<(NodeId, Timestamp)>,
    #[n(2)]
    pub last: Option<(Attempt, Made)>,
    /// The newest attempt, if it failed.
    #[n(3)]
    pub failure: Option<(Attempt, String)>,
    #[n(4)]
    failures: u32,
    /// Recorded because only a change of the app makes a health event.
    #[n(5)]
    is_overdue: bool,
}

record!(Progress, "backup/1", cbor);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Attempt {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub began: Timestamp,
    #[n(2)]
    pub ended: Timestamp,
    /// [`Plan::requested`] when it began.
    #[n(3)]
    pub request: Timestamp,
    /// The release, and the generation of the secrets.
    #[n(4)]
    revision: (u64, u64),
    #[n(5)]
    pub is_full: bool,
}

/// A backup in the repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Made {
    #[n(0)]
    pub id: String,
    #[n(1)]
    pub time: Timestamp,
    #[n(2)]
    pub size_bytes: u64,
    #[n(3)]
    pub sent_bytes: u64,
    /// In the log of the app's volumes, if it has any.
    #[n(4)]
    pub position: Option<Blob>,
    /// Why the expired backups could not be deleted afterwards.
    #[n(5)]
    pub prune_error: Option<String>,
}

/// Marks a new app until all its data has arrived, and names the source of that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Restoring {
    #[n(0)]
    pub source: Option<ContentHash>,
}

record!(Restoring, "restoring/1", cbor);

impl Restoring {
    /// A later deploy accepts the app as it is.
    #[must_use]
    pub fn source_of(app: &Description) -> Option<ContentHash> {
        match Operation::of(app).filter(|operation| operation.is_new) {
            Some(operation) => operation.is_incomplete().then_some(operation.source),
            None => Self::read(app)?.source.filter(|_| app.current == 1),
        }
    }
}

impl Plan {
    #[must_use]
    pub const fn new(target: String, every: Duration, keep: Duration, access: SealedKey, own: Blob) -> Self {
        let never = Timestamp(0);
        Self { target, every, keep, access, own, set: never, requested: never, requested_full: never, follows: None }
    }

    /// A deleted app has none.
    #[must_use]
    pub fn of(app: &Description) -> Option<Self> {
        Option::<Self>::read(app)?.filter(|plan| plan.is_valid() && app.removed.is_none())
    }

    #[must_use]
    pub fn is_valid(&self) -> bool {
        (EVERY_MIN..=PERIOD_MAX).contains(&self.every) && self.keep <= PERIOD_MAX
    }
}

/// New credentials or a new schedule for the same target continue its archive.
pub(crate) fn succeed(plan: &mut Plan, app: &Description, now: Timestamp) {
    let before = Option::<Plan>::read(app).flatten();
    plan.set = before.as_ref().map_or(now, |before| now.max(before.set + Duration::from_millis(1)));
    plan.follows =
        before.filter(|before| before.target == plan.target).and_then(|before| Archive::plan_within(app, &before));
}

impl Progress {
    #[must_use]
    pub fn of(app: &Description, plan: &Plan) -> Self {
        Self::read(app).filter(|it| it.plan == plan.set).unwrap_or(Self { plan: plan.set, ..Self::default() })
    }

    /// The last attempt that has ended.
    #[must_use]
    pub fn newest(&self) -> Option<Attempt> {
        self.failure.as_ref().map(|it| it.0).or(self.last.as_ref().map(|it| it.0))
    }

    #[must_use]
    pub fn is_overdue(&self, plan: &Plan, now: Timestamp) -> bool {
        self.is_overdue || now >= self.overdue_at(plan)
    }

    fn overdue_at(&self, plan: &Plan) -> Timestamp {
        let scheduled = self.last.as_ref().map_or(plan.set, |(attempt, _)| attempt.ended + plan.every);
        // An upload takes time, but one that no node has even begun is late at once.
        let upload = if self.running.is_some() { plan.every / 2 } else { Duration::ZERO };
        scheduled + Duration::from_mins(5) + upload
    }
}

/// How far back the app's volumes can be restored to any second.
#[must_use]
pub fn window(app: &Description) -> Duration {
    let set = app.env.iter().find(|(name, _)| name == RESTORE_WINDOW_VARIABLE).and_then(|it| it.1.parse().ok());
    let window = set.map(Duration::from_secs).or_else(|| Plan::of(app).map(|_| DEFAULT_WINDOW));
    window.unwrap_or_default().min(PERIOD_MAX)
}

/// The place of voter `me` in the order of turns, which starts at `last`, or after it if that node `has_failed`.
fn rank(app: &Description, me: NodeId, last: Option<NodeId>, has_failed: bool) -> Option<u32> {
    let mut voters: Vec<_> = app.voters().collect();
    // A node that runs no instance has the most time.
    voters.sort_by_key(|node| (app.leases.iter().any(|lease| lease.node == *node), *node));
    let first = voters.iter().position(|node| Some(*node) == last).map_or(0, |at| at + usize::from(has_failed));
    voters.rotate_left(first);
    (0..).zip(voters).find_map(|(rank, node)| (node == me).then_some(rank))
}

/// A time that a wrong clock put in the future counts as long ago, so that it cannot hold backups up.
fn unless_ahead(time: Timestamp, now: Timestamp) -> Timestamp {
    if time > now + Duration::from_mins(5) { Timestamp(0) } else { time }
}

fn shorten(error: &str) -> String {
    error[..error.floor_char_boundary(ERROR_BYTES_MAX)].into()
}
