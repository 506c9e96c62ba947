//! Notices when writes wait too long for the archive, as they do when the target is slower than the app.
//!
//! The archive's own time cannot tell, because it also stands still while the app writes nothing.

use std::time::Duration;

use bocage_base::{codec::Blob, id::NodeId, time::Timestamp};
use bocage_cell::cell::Description;
use minicbor::{Decode, Encode};

use super::{Archive, Plan};
use crate::{Action, Controller, Record as _, View, record::record};

/// Writes that have waited this long degrade the app.
const LAG_MAX: Duration = Duration::from_mins(5);
/// Volumes change without a change to the cell.
const POLL: Duration = Duration::from_secs(10);

/// The finding that the archive is behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Lag {
    /// The voter that noticed it, and records the event.
    #[n(0)]
    node: NodeId,
    /// When the oldest write that was waiting then was made, at the latest.
    #[n(1)]
    since: Timestamp,
}

record!(Option<Lag>, "archive-lag/1", cbor);

impl Lag {
    /// From when on writes are missing from the archive, if it is behind.
    #[must_use]
    pub fn since(app: &Description) -> Option<Timestamp> {
        let lag = Option::<Self>::read(app)??;
        Some(lag.since.max(Archive::of(app, &Plan::of(app)?)?.until))
    }
}

/// One voter's watch over one app's archive.
#[derive(Debug, Default)]
pub struct LagWatch {
    /// When this node first saw writes beyond the archive, without the archive catching up since.
    waiting_since: Option<Timestamp>,
    announced: Option<Lag>,
}

impl Controller for LagWatch {
    /// The position of this node's replica, if it is current and keeps history.
    type Facts = Option<Blob>;
    /// Records the event that writes have waited since this time.
    type Task = Timestamp;
    type Outcome = ();

    fn step(&mut self, view: &View<'_>, position: &Option<Blob>) -> Action<Timestamp> {
        let (app, now) = (view.app, view.now.wall);
        if !app.voters().any(|voter| voter == view.me) {
            return Action::Idle;
        }
        let recorded = Option::<Lag>::read(app).flatten();
        let record = |lag: Option<Lag>| view.if_current(|| Action::Write(lag.replacing(app)));
        let Some(archive) = Plan::of(app).and_then(|plan| Archive::of(app, &plan)) else {
            self.waiting_since = None;
            return if recorded.is_some() && app.removed.is_none() { record(None) } else { Action::Idle };
        };
        let Some(position) = position else {
            self.waiting_since = None;
            return Action::Wait(POLL);
        };
        let is_caught_up = *position == archive.position;
        self.waiting_since = (!is_caught_up).then(|| self.waiting_since.unwrap_or(now).max(archive.until));
        let overdue_since = self.waiting_since.filter(|since| now.since(*since) >= LAG_MAX);
        match (recorded, overdue_since) {
            (None, Some(since)) => record(Some(Lag { node: view.me, since })),
            // Half the limit, so that an archive near it does not flap.
            (Some(_), _) if is_caught_up || now.since(archive.until) < LAG_MAX / 2 => record(None),
            (Some(lag), _) if lag.node == view.me && self.announced != recorded => {
                self.announced = recorded;
                Action::Run(lag.since)
            }
            _ => Action::Wait(POLL),
        }
    }

    fn finished(&mut self, (): ()) {}
}
