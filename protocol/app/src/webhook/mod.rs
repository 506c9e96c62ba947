//! Delivers an app's events to its webhook, in order and at least once.
//!
//! The cell stores the id of the last delivered event. The leader sends, and the other voters step in if that does not
//! advance.

#[cfg(test)]
mod tests;

use std::time::Duration;

use bocage_base::{id::ContentHash, time::Instant};
use bocage_cell::cell::{
    Description,
    history::{Change, Event},
};
use serde::{Deserialize, Serialize};

use crate::{Action, Controller, Record as _, View, record::record};

/// Events in one request to a webhook.
const BATCH_EVENTS_MAX: usize = 50;
/// The pause between attempts doubles up to this.
const RETRY_MAX: Duration = Duration::from_mins(10);
/// Attempts to commit a cursor. After them its events are sent again.
const COMMIT_TRIES_MAX: u32 = 8;
/// Between two requests of one node for one app.
const PAUSE: Duration = Duration::from_secs(1);
/// The leader's head start.
const STANDBY: Duration = Duration::from_secs(45);

/// How far delivery to one URL has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    url: ContentHash,
    delivered: u64,
    error: Option<String>,
}

record!(Cursor, "webhook/1", json);

/// One voter's part in one app's webhook.
#[derive(Debug, Default)]
pub struct Webhook {
    stage: Stage,
    backlog: Option<Backlog>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Ready,
    Sending,
    Committing {
        cursor: Option<Cursor>,
        tries: u32,
    },
    Pausing {
        until: Instant,
    },
}

/// Events that wait for delivery.
#[derive(Clone, Copy, Debug)]
struct Backlog {
    /// The release and the cursor. A change of either earns a new attempt.
    position: (u64, u64),
    since: Instant,
    pause: Duration,
}

/// Read the events [`after`](Self::after), post their [`batch`](Self::batch), and report the [`cursor`](Self::cursor).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub url: String,
    /// `None` for a new URL, which gets the events since `release` was deployed.
    delivered: Option<u64>,
    release: u64,
}

impl Controller for Webhook {
    type Facts = ();
    type Task = Delivery;
    /// `None` if no events could be read.
    type Outcome = Option<Cursor>;

    fn step(&mut self, view: &View<'_>, (): &()) -> Action<Delivery> {
        let now = view.now.instant;
        match &mut self.stage {
            Stage::Sending => Action::Wait(RETRY_MAX),
            Stage::Committing { cursor: Some(new), tries } if *tries < COMMIT_TRIES_MAX && new.advances(view.app) => {
                view.if_current(|| {
                    *tries += 1;
                    Action::Write(new.replacing(view.app))
                })
            }
            Stage::Committing { .. } => view.if_current(|| {
                if let Some(backlog) = &mut self.backlog {
                    (backlog.since, backlog.pause) = (now, (backlog.pause * 2).clamp(PAUSE, RETRY_MAX));
                }
                self.stage = Stage::Pausing { until: now + PAUSE };
                Action::Wait(PAUSE)
            }),
            Stage::Pausing { until } if now < *until => Action::Wait(until.since(now)),
            Stage::Pausing { .. } | Stage::Ready => self.send(view).unwrap_or(Action::Idle),
        }
    }

    fn finished(&mut self, cursor: Option<Cursor>) {
        self.stage = Stage::Committing { cursor, tries: 0 };
    }
}

impl Webhook {
    fn send(&mut self, view: &View<'_>) -> Option<Action<Delivery>> {
        let (app, now, before) = (view.app, view.now.instant, self.backlog.take());
        let url = app.policy.webhook.as_ref().filter(|_| app.voters().any(|voter| voter == view.me))?;
        let delivered = Cursor::of(app).map(|it| it.delivered);
        let position = (app.current, delivered.unwrap_or(0));
        if position.1 >= app.history()?.newest {
            return None;
        }
        // The node's own copy can be behind the last read, which is no progress.
        let backlog = before.filter(|it| it.position >= position);
        let backlog = self.backlog.insert(backlog.unwrap_or(Backlog { position, since: now, pause: Duration::ZERO }));
        let due = backlog.since + backlog.pause + if view.is_leader() { Duration::ZERO } else { STANDBY };
        if now < due {
            return Some(Action::Wait(due.since(now)));
        }
        // Without a quorum the cursor could not advance, and the same events would be sent again and again.
        Some(view.if_current(|| {
            self.stage = Stage::Sending;
            Action::Run(Delivery { url: url.clone(), delivered, release: app.current })
        }))
    }
}

impl Delivery {
    #[must_use]
    pub fn after(&self) -> u64 {
        self.delivered.unwrap_or(0)
    }

    /// The events of one request. `None` if there are none.
    #[must_use]
    pub fn batch<'a>(&self, events: &'a [Event]) -> Option<&'a [Event]> {
        let is_deploy = |it: &Event| matches!(it.change, Change::Deployed { release, .. } if release == self.release);
        let first = events.iter().rposition(is_deploy).filter(|_| self.delivered.is_none());
        events[first.unwrap_or(0)..].chunks(BATCH_EVENTS_MAX).next()
    }

    #[must_use]
    pub fn cursor(&self, batch: &[Event], result: Result<(), String>) -> Option<Cursor> {
        let delivered = if result.is_ok() { batch.last()?.id } else { batch.first()?.id.saturating_sub(1) };
        Some(Cursor { url: ContentHash::of(self.url.as_bytes()), delivered, error: result.err() })
    }
}

impl Cursor {
    /// `None` until the first attempt at the present URL.
    fn of(app: &Description) -> Option<Self> {
        Self::read(app).filter(|it| it.is_for(app))
    }

    fn is_for(&self, app: &Description) -> bool {
        app.policy.webhook.as_ref().is_some_and(|url| self.url == ContentHash::of(url.as_bytes()))
    }

    fn advances(&self, app: &Description) -> bool {
        self.is_for(app) && Self::of(app).is_none_or(|stored| stored != *self && stored.delivered <= self.delivered)
    }
}

/// Why the last delivery failed.
#[must_use]
pub fn error(app: &Description) -> Option<String> {
    Cursor::of(app)?.error
}
