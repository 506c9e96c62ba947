//! Keeps the timeline and the ledger.
//!
//! After an entry that changes the head, `changes` compares the state with what was last recorded. Data writes and
//! plain renewals never get here. `reports` applies what nodes observe and endorse.

mod changes;
mod reports;
mod incidents;

use std::collections::BTreeSet;

use bocage_base::{id::NodeId, time::Timestamp};
use minicbor::{Decode, Encode};

use self::{changes::Recorded, reports::Chain};
use super::{RULES_OF_EVENTS, State};
use crate::cell::{
    Answer, Command,
    history::{Change, Event, HistoryHead, Ledger, Location, Origin},
};

pub use reports::HANDOVERS_MAX;

/// Events of one app. Beyond it the oldest of the most frequent group goes, so a crash loop hides no deploy or repair.
pub const EVENTS_MAX: usize = 400;
/// A recovery skips this many ids, because the lost quorum may have used the next ones.
const IDS_PER_EPOCH: u64 = 1_000_000_000;

#[derive(Clone, Debug, Encode, Decode)]
pub(super) struct History {
    #[n(0)]
    events: Vec<Event>,
    #[n(1)]
    newest: u64,
    #[n(2)]
    ledger: Ledger,
    #[n(3)]
    recorded: Recorded,
    #[n(4)]
    unreachable: BTreeSet<NodeId>,
    #[n(5)]
    chain: Chain,
}

impl History {
    fn new(state: &State, origin: Origin) -> Self {
        Self {
            events: Vec::new(),
            newest: 0,
            ledger: Ledger::new(state.time, origin),
            recorded: Recorded::of(state),
            unreachable: BTreeSet::new(),
            chain: Chain::default(),
        }
    }

    /// Whether holders of shards or remote caches have come or gone since the ledger was updated.
    fn lacks_holders_of(&self, state: &State) -> bool {
        let listed = || self.ledger.replicas.iter().filter(|it| it.until.is_none()).map(|it| it.holder.clone());
        let has_cache = state.cache.is_some() || listed().any(|holder| holder.site.0.ends_with(Location::OF_CACHE));
        let may_differ = state.shards.is_some() || (has_cache && state.rules >= super::rules::RULES_OF_CACHES);
        may_differ && listed().collect::<BTreeSet<_>>() != state.data_holders().into_iter().collect()
    }

    fn push(&mut self, time: Timestamp, change: Change) {
        self.newest = self.newest.saturating_add(1);
        self.events.push(Event { id: self.newest, time, change });
        if self.events.len() > EVENTS_MAX {
            let count = |of: &u8| self.events.iter().filter(|it| group(&it.change) == *of).count();
            let largest = (0..GROUPS).max_by_key(count);
            let oldest = self.events.iter().position(|it| Some(group(&it.change)) == largest);
            self.events.remove(oldest.unwrap_or(0));
        }
    }
}

const GROUPS: u8 = 5;

fn group(change: &Change) -> u8 {
    match change {
        // Any node of the mesh can cause these.
        _ if matches!(change.incident_kind(), Some("refused" | "refusal_lifted")) => 3,
        // A crash loop repeats the excepted kinds, and must not push out a restore.
        _ if change
            .incident_kind()
            .is_some_and(|kind| !matches!(kind, "health" | "out_of_memory" | "price_rose" | "cache_purged")) =>
        {
            4
        }
        Change::Noted { .. } | Change::MoveRequested { .. } => 3,
        Change::InstanceStarted { is_failover: false, .. }
        | Change::InstanceFailed { .. }
        | Change::InstanceStopped { .. }
        | Change::Autoscaled { .. }
        | Change::GrowthLimited(_) => 2,
        Change::NodeLost(_) | Change::NodeReturned(_) | Change::InstanceStarted { .. } => 1,
        _ => 0,
    }
}

impl State {
    pub(super) fn record_creation(&mut self) {
        if self.rules >= RULES_OF_EVENTS {
            let mut history = Box::new(History::new(self, Origin::Created));
            history.push(self.time, Change::Created { voters: self.members.voters().count() as u64 });
            history.push(self.time, Change::Deployed { release: 1, rolled_back_to: None });
            self.store_history(history, true);
        }
    }

    /// Records what `command` has just changed.
    pub(super) fn record_entry(&mut self, command: &Command) {
        if let Some(mut history) = self.history.take() {
            let has_moved = !history.recorded.has_placements_of(self) || history.lacks_holders_of(self);
            history.compare(self, Some(command));
            self.store_history(history, has_moved);
        } else if self.rules >= RULES_OF_EVENTS {
            let mut history = Box::new(History::new(self, Origin::Upgraded));
            history.push(self.time, Change::RecordingBegan);
            self.store_history(history, true);
        }
    }

    /// Events can quote an app's output.
    pub(super) fn erase_events(&mut self) {
        if let Some(mut history) = self.history.take() {
            // The erasure is not a change of secrets or settings.
            history.compare(self, None);
            history.events.retain(|event| matches!(event.change, Change::Deleted));
            self.store_history(history, true);
        }
    }

    /// `state_of` is the time of the last entry that survived.
    pub(super) fn record_recovery(&mut self, state_of: Timestamp) {
        let Some(mut history) = self.history.take() else { return };
        history.newest = history.newest.saturating_add(IDS_PER_EPOCH);
        history.push(self.time, Change::Recovered { epoch: self.line, state_of });
        (history.ledger.complete_since, history.ledger.origin) = (self.time, Origin::Recovered);
        history.recorded.begin_epoch();
        history.compare(self, None);
        self.store_history(history, true);
    }

    fn store_history(&mut self, mut history: Box<History>, has_moved: bool) {
        if has_moved {
            history.ledger.update(self.data_holders(), self.leases().map(Location::from).collect(), self.time);
            history.unreachable.retain(|node| self.location_of(*node).is_some());
        }
        history.chain.follow(self);
        let head = &mut self.hosting.get_or_insert_default().history;
        let unchanged = head.as_ref().filter(|_| !has_moved).map(|head| head.ledger);
        *head = Some(HistoryHead {
            newest: history.newest,
            ledger: unchanged.unwrap_or_else(|| history.ledger.hash()),
            unreachable: history.unreachable.iter().copied().collect(),
            endorsers: history.chain.endorsers(),
        });
        self.history = Some(history);
    }

    /// `None` after an upgrade from before the timeline, or a recovery.
    pub(super) fn created(&self) -> Option<Timestamp> {
        let ledger = &self.history.as_ref()?.ledger;
        (ledger.origin == Origin::Created).then_some(ledger.complete_since)
    }

    fn location_of(&self, node: NodeId) -> Option<Location> {
        let member = self.members().find(|member| member.node == node);
        member.map(Location::from).or_else(|| self.leases.on(node).map(Location::from))
    }

    pub(super) fn events_after(&self, after: u64) -> Vec<Event> {
        self.history.iter().flat_map(|it| &it.events).filter(|event| event.id > after).cloned().collect()
    }

    pub(super) fn handovers(&self) -> &[crate::cell::history::Handover] {
        self.history.as_ref().map_or(&[], |it| &it.chain.handovers)
    }

    pub(super) fn answer_ledger(&self) -> Answer {
        Answer::Ledger(self.history.as_ref().map(|it| Box::new((it.ledger.clone(), it.chain.handovers.clone()))))
    }
}
