//! Finds holders for the shards of the buckets that this node leads. See `docs/design/shards.md`.
//!
//! Each search is the sponsor's search for a replica, on a description in which the holders are the members. Holders
//! therefore differ in operator, owner and site as voters do, and follow the same home, requirements, prices and cap.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    agenda::Agenda,
    birth::Goal,
    cell::{
        Brief, Candidate, Description, Grant, Member, Need,
        history::Location,
        shards::{Appointment, SLOTS, Shards},
    },
    id::{CellId, NodeId, ReplicaId},
    identity::{PublicKey, Signed},
    machine::Deadline,
    time::Now,
};

/// The pause after a search, doubled each time that the holders stay the same.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// The longest pause between two searches for a holder of shards.
const SEARCH_PAUSE_MAX: Duration = Duration::from_mins(5);

#[derive(Debug, Default)]
pub(crate) struct Recruiter {
    searches: BTreeMap<CellId, Search>,
    agenda: Agenda<CellId>,
}

#[derive(Debug)]
struct Search {
    /// The holders' highest number and the vacant slots. When they change, the search starts again at once.
    wanted: (u64, Vec<u8>),
    found: Vec<(Candidate, Signed<Grant>)>,
    is_asking: bool,
    pause: Duration,
}

#[derive(Debug)]
pub(crate) enum Step {
    Seek(Goal),
    Propose(Appointment),
}

impl Recruiter {
    /// Takes in a cell's state. `app` is `None` once it has left this node.
    pub(crate) fn review(&mut self, now: Now, me: NodeId, cell: CellId, app: Option<&Description>) -> Option<Step> {
        let led = app.filter(|app| app.leader == Some(me) && app.removed.is_none());
        let Some((app, shards, wanted)) = led.and_then(|app| {
            let shards = app.shards().filter(|it| !it.holders.is_empty() || app.cold_after().is_some())?;
            let wanted = (shards.numbered, shards.vacancies(&app.voters().collect::<Vec<_>>(), &app.policy));
            (!wanted.1.is_empty()).then_some((app, shards, wanted))
        }) else {
            self.searches.remove(&cell);
            self.agenda.set(cell, None);
            return None;
        };
        let new = || Search { wanted: wanted.clone(), found: Vec::new(), is_asking: false, pause: PAUSE_MIN };
        let search = self.searches.entry(cell).or_insert_with(new);
        if search.is_asking {
            return None;
        }
        if search.wanted != wanted {
            *search = new();
            self.agenda.set(cell, None);
        }
        if self.agenda.has(&cell) {
            return None;
        }
        // Coding begins only if a seventh operator could take a slot over.
        if search.found.len() < if shards.holders.is_empty() { usize::from(SLOTS) + 1 } else { 1 } {
            search.is_asking = true;
            return Some(Step::Seek(goal(now, app, &shards, &search.found)));
        }
        let slots = wanted.1.into_iter().zip(std::mem::take(&mut search.found));
        let candidates = slots.map(|(slot, (candidate, grant))| (slot, candidate, grant)).collect();
        self.rest(now, cell);
        Some(Step::Propose(Appointment::new(shards.numbered, candidates)))
    }

    /// Takes the sponsor's answer for `purpose`, and returns the cell to review. `None` if it is not for a holder.
    pub(crate) fn found(
        &mut self,
        now: Now,
        purpose: CellId,
        found: Option<(Candidate, Signed<Grant>)>,
    ) -> Option<CellId> {
        let cell = self.asker(purpose)?;
        let search = self.searches.get_mut(&cell)?;
        search.is_asking = false;
        match found {
            Some(found) => search.found.push(found),
            None => self.rest(now, cell),
        }
        Some(cell)
    }

    pub(crate) fn asker(&self, purpose: CellId) -> Option<CellId> {
        let asking = self.searches.iter().filter(|(_, it)| it.is_asking);
        asking.map(|(cell, _)| *cell).find(|cell| Shards::purpose(*cell).0 == purpose.0)
    }

    pub(crate) fn due(&mut self, now: Now) -> Vec<CellId> {
        std::iter::from_fn(|| self.agenda.pop_due(now)).collect()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }

    fn rest(&mut self, now: Now, cell: CellId) {
        let Some(search) = self.searches.get_mut(&cell) else { return };
        search.found.clear();
        self.agenda.set(cell, Some(Deadline { at: now.instant + search.pause, reason: "a bucket needs a holder" }));
        search.pause = SEARCH_PAUSE_MAX.min(search.pause * 2);
    }
}

fn goal(now: Now, app: &Description, shards: &Shards, found: &[(Candidate, Signed<Grant>)]) -> Goal {
    let chosen = found.iter().filter_map(|(candidate, _)| candidate.certificate.open().ok()).map(|it| Location {
        node: it.node,
        operator_id: it.operator_id(),
        operator: it.operator.name,
        site: it.site,
        jurisdiction: it.jurisdiction,
    });
    let members = shards.holders.iter().map(|it| it.at.clone()).chain(chosen).zip(1..).map(|(at, id)| Member {
        replica: ReplicaId(id),
        node: at.node,
        operator: at.operator_id,
        operator_name: at.operator,
        site: at.site,
        jurisdiction: at.jurisdiction,
        votes: true,
        why: String::new(),
        sealing: PublicKey::from(at.node),
    });
    let description = Description {
        cell: CellId(Shards::purpose(app.cell).0),
        members: members.collect(),
        leases: Vec::new(),
        policy: Shards::policy(&app.search_policy(now.wall), shards.wanted_bytes()),
        hosting: None,
        ..app.clone()
    };
    // A node that is both costs a vote and a shard when it fails.
    let tried = app.members.iter().map(|it| it.node).chain(shards.dismissed.iter().copied()).collect();
    // It replaces no member, but a search that adds a voter would insist on a pair.
    let need = Need::vote(Some(ReplicaId(0)));
    Goal::Seek { description: Arc::new(description), need, brief: Box::new(Brief { tried, ..Brief::default() }) }
}
