//! Adds [incidents](Incident) to the timeline.

use bocage_base::{codec, id::NodeId};

use super::reports::REPEAT;
use crate::cell::{
    State,
    history::{Change, Incident, Location},
};

impl State {
    pub(in crate::cell::state) fn record_incident(&mut self, incident: &Incident) {
        self.record_carried(None, incident.kind(), &codec::encode(incident));
    }

    /// The carrier needs a location, so an incident that no node reported gets the first member's.
    pub(in crate::cell::state) fn record_carried(&mut self, by: Option<NodeId>, kind: &str, incident: &[u8]) {
        self.purge_after(kind);
        let at = by.and_then(|node| self.location_of(node)).or_else(|| self.members().next().map(Location::from));
        if let Some(at) = at
            && let Some(mut history) = self.history.take()
        {
            history.push(self.time, Change::carrying(at, kind, incident));
            self.store_history(history, false);
        }
    }

    pub(in crate::cell) fn has_recorded(&self, incident: &Incident) -> bool {
        let encoded = codec::encode(incident);
        self.history.iter().flat_map(|it| &it.events).any(|event| event.change.carries(incident.kind(), &encoded))
    }

    /// A node repeats a report whose outcome it did not learn.
    pub(in crate::cell::state) fn is_repeated(&self, kind: &str, incident: &[u8]) -> bool {
        let mut recent = self.history.iter().flat_map(|it| &it.events).filter(|it| self.time.since(it.time) < REPEAT);
        recent.any(|event| event.change.carries(kind, incident))
    }

    /// The change of release or secrets has been recorded under a name of its own.
    pub(in crate::cell::state) fn record_no_deploy(&mut self) {
        if let Some(history) = &mut self.history {
            history.recorded.pass_over(self.releases.current().info.number, self.secrets.key_generation);
        }
    }
}
