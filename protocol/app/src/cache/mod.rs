//! An app's remote caches: what its leader reports about them, and what they take from its voters.

mod assignment;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use bocage_base::{id::NodeId, time::Instant};
use bocage_cell::internal::cache::{Cache, Finding, Report};

pub use self::assignment::{Answer, Assignment, Next, Position, Warrant};
use crate::{Action, Controller, Record as _, View, record::record};

const POLL: Duration = Duration::from_secs(1);
/// A remote cache that has not checked in for this long is reported as silent.
const CACHE_SILENCE_MAX: Duration = Duration::from_secs(30);

record!(Report, Report::KEY, cbor);

/// What a voter last heard from a remote cache, and when. The voter puts `Unqualified` in its place if claims say so.
pub type CheckIns = BTreeMap<NodeId, (Instant, Finding)>;

/// Runs on the leader, and commits what it finds out about each remote cache.
#[derive(Debug, Default)]
pub struct Warden {
    /// Since when it has expected to hear from each.
    watched: BTreeMap<NodeId, Instant>,
    /// Apply stores no report, so the app shows its effect only after the next change.
    reported: Option<Instant>,
}

impl Controller for Warden {
    type Facts = CheckIns;
    type Task = Infallible;
    type Outcome = Infallible;

    fn step(&mut self, view: &View<'_>, check_ins: &CheckIns) -> Action<Infallible> {
        let now = view.now.instant;
        let Some(cache) = Cache::of(view.app).filter(|cache| view.is_leader() && !cache.remotes.is_empty()) else {
            return Action::Idle;
        };
        if self.reported.is_some_and(|at| now.since(at) < POLL) {
            return Action::Wait(POLL);
        }
        self.watched.retain(|node, _| cache.remotes.iter().any(|remote| remote.at.node == *node));
        for remote in &cache.remotes {
            let node = remote.at.node;
            let watched = *self.watched.entry(node).or_insert(now);
            let recent = check_ins.get(&node).filter(|(at, _)| now.since(*at) < CACHE_SILENCE_MAX);
            let finding = match recent {
                Some((_, finding)) => *finding,
                None if now.since(watched) >= CACHE_SILENCE_MAX => Finding::Silent,
                None => continue,
            };
            let is_known = match finding {
                Finding::Willing => remote.has_accepted && remote.lost.is_none(),
                Finding::Silent => remote.lost.is_some(),
                Finding::Leaving | Finding::Declining | Finding::Unqualified => false,
            };
            if !is_known {
                self.reported = Some(now);
                return Action::Write(Report::Found(node, finding).replacing(view.app));
            }
        }
        Action::Wait(POLL)
    }

    fn finished(&mut self, outcome: Infallible) {
        match outcome {}
    }
}
